// Package recipes holds the code of docs/recipes.md, docs/guides/fencing.md, docs/guides/jobs.md, docs/guides/getting-started.md and
// docs/guides/testing.md, so that it is compiled and tested. Copy what you need: it is not a library.
package recipes
