// Package tables keeps mutexes in a table that other programs lock in, so that a Go program and the others exclude one
// another: the table of [ShedLock], with which Spring and other Java services run a job on one node, and the [Plain]
// table distributed_lock. [Open] and [New] work on PostgreSQL, MySQL, MariaDB and SQLite. For SQLite the program
// imports a driver, such as modernc.org/sqlite.
//
//	backend := tables.New(db, sqltx.PostgreSQL, tables.ShedLock{}) // your *sql.DB; the Java side says usingDbTime()
//	locks := pawl.New(backend).With(pawl.Options{MinHold: time.Minute})
//	err := locks.Mutex("nightly-report").TryDo(ctx, report)
//
// pawl's own holds are renewed, report their loss, can be waited for, and are released with an owner check.
//
// # Guarantees
//
//   - Mutual exclusion among all clients of the table, by the clock that they have agreed on. With [Plain]'s default,
//     NOW(), all sessions must use the same time zone.
//   - Only the holder renews or releases a row. A hold that another program has taken over or deleted is reported as
//     lost at its next renewal.
//   - Times are rounded up to the precision of the column, so that no hold ends early.
//   - After [driver.Place].Leave an acquisition of unknown outcome cannot take effect any more.
//   - A row that somebody else has locked delays the renewal of no other.
//   - A host that vanishes blocks no row for long: only acquiring uses a transaction, and the server ends it after it
//     has been idle for the TTL, or ten seconds at most. If PostgreSQL has received only part of that host's last
//     request, a blocked client with the same database role ends the session.
//
// # Not guaranteed
//
//   - Fencing tokens, unless the layout names a table for them. The holds of other programs never have one.
//   - Once, Election, fair locks, read-write locks and semaphores, which are [errors.ErrUnsupported].
//   - On SQLite, progress while another connection keeps a write transaction open, or while its process is paused.
//   - Order. Waiters poll, and the first to find the row free acquires it.
//   - Arbitrary names. A name must be text that fits the column. Of two names that the column's collation equates, such
//     as Job and job by MySQL's default, the second is [driver.ErrInvalid].
package tables
