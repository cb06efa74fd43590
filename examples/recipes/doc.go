// Package recipes holds the code of docs/recipes.md, docs/fencing.md, docs/elections-and-jobs.md, docs/shutdown.md and
// docs/testing.md, so that it is compiled and tested. Copy what you need: it is not a library.
package recipes
