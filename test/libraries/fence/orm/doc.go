// Package orm shows how sqlx, ent, bun and sqlc work inside fence.Do, and how to fence a transaction that they
// began. Its tests run those examples, of which docs/reference/fencing.md has excerpts, and check fence and record with each SQL driver.
package orm

//go:generate sqlc generate -f internal/queries/sqlc.yaml
