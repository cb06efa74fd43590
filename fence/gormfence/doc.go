// Package gormfence is [fence.Do], [record.OnceInTx] and [record.OnceFenced] for GORM. Their function gets a [*gorm.DB]
// whose statements run in pawl's transaction.
//
//	err := gormfence.Do(ctx, db, locks.Mutex("stock:1001"), func(ctx context.Context, db *gorm.DB) error {
//		return db.Model(&Stock{ID: 1001}).Update("n", gorm.Expr("n - 1")).Error
//	})
//
// The documentation of packages [fence] and [record] applies.
//
// # The db that you pass
//
// It must be a pool: the result of [gorm.Open], or a session of it. A transaction, a single connection, a ConnPool that
// is no [*sql.DB], a dry run and a db with an error get [pawl.ErrInvalid] before any lock is acquired. As with
// [gorm.DB.Transaction], the function's handle keeps db's conditions, scopes and settings. Its context is the function's.
//
// With the plugin dbresolver, the transaction begins where db.Transaction would: in the database of gorm.Open. To choose
// a source of a resolver, pass db.Clauses(dbresolver.Use(name), dbresolver.Write). All statements of the function go to
// that one database, including reads, and those on a table that a resolver maps to another one.
//
// # The handle that the function gets
//
// Its sessions, hooks and associations stay in the transaction. A nested Transaction is a savepoint. With
// DisableNestedTransaction it is none, so the work of one that fails is committed if the function ignores the error.
// Use the handle in one goroutine at a time.
//
// Commit and Rollback, also as SQL text, fail with [pawl.ErrInvalid]. So does the call as a whole, which commits nothing.
// Begin, Connection and DB fail too, and so does any statement after the function has returned, or after the database has
// rolled the transaction back.
//
// The handle does not use the cache of [gorm.Config.PrepareStmt]. A session that sets PrepareStmt does. On MySQL each of
// its statements then costs two more round trips, because GORM does not show pawl their errors.
//
// # What is not fenced
//
// A statement on the outer db runs outside the transaction, also with the function's context, and pawl cannot detect
// it. With SQLite or a pool of one connection, it may wait for the transaction. Give the function's parameter the name
// of the outer variable, as above, and pass it to all code that the function calls.
//
// In a session that sets PrepareStmt, GORM's DB and Connection return the outer pool without calling pawl. And on
// PostgreSQL, pawl does not notice a COMMIT that follows another statement or a comment in the same string.
package gormfence
