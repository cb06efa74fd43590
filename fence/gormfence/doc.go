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
// The db must be a pool: the result of [gorm.Open], or a session of it. The calls return [pawl.ErrInvalid], before any
// lock is acquired, if db is a transaction, a single connection or a dry run, if its ConnPool is not a [*sql.DB], or if
// it has an error. As with [gorm.DB.Transaction], the function's handle keeps db's conditions, scopes and settings. The
// handle has the function's context.
//
// With the plugin dbresolver, the transaction begins where db.Transaction would: in the database of gorm.Open. To choose
// a source of a resolver, pass db.Clauses(dbresolver.Use(name), dbresolver.Write). All statements of the function go to
// that one database, including reads, and those on a table that a resolver maps to another one.
//
// # The handle that the function gets
//
// The handle's sessions, hooks and associations stay in the transaction. A nested Transaction is a savepoint. With
// DisableNestedTransaction there is no savepoint, so the work of a nested Transaction that fails is committed if the
// function ignores its error. Use the handle in one goroutine at a time.
//
// Commit and Rollback fail with [pawl.ErrInvalid], also if they are sent as SQL text. The whole call then fails with
// that error, and commits nothing. Begin, Connection and DB fail too. Any statement fails after the function has
// returned, or after the database has rolled the transaction back.
//
// The handle does not use the cache of [gorm.Config.PrepareStmt], but a session of the handle that sets PrepareStmt
// does. On MySQL, each statement of such a session costs two more round trips, because GORM does not show pawl its
// errors.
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
