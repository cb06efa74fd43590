// Package migrations tests the recipes of docs/recipes.md for golang-migrate and goose against those libraries. It is a
// module of its own, so that no published module requires them.
package migrations
