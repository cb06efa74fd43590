// Package recipes holds the code of docs/recipes.md and of several guides in docs/guides, so that it is compiled and tested.
// Copy what you need: it is not a library.
package recipes
