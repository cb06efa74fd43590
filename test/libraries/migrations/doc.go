// Package migrations tests the recipes of docs/recipes.md for golang-migrate and goose against those libraries.
package migrations
