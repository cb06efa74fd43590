// Package tables keeps mutexes in a table that other programs lock in, so that a Go program and the others exclude one
// another: the table of [ShedLock], with which Spring and other Java services run a job on one node, and the [Plain]
// table distributed_lock. [Open] and [New] work on PostgreSQL, MySQL and MariaDB.
//
//	store := tables.New(db, sqltx.PostgreSQL, tables.ShedLock{}) // your *sql.DB; the Java side says usingDbTime()
//	locks := pawl.New(store).With(pawl.Options{MinHold: time.Minute})
//	err := locks.Mutex("nightly-report").TryDo(ctx, report)
//
// What such tables lack, pawl adds for its own holds: they are renewed, told as lost, waited for, and freed with an
// owner check.
//
// # What it promises
//
//   - Exclusion among all clients of the table, by the clock that they have agreed on. With the database's clock, no
//     client's clock and no session's time zone decides anything.
//   - Only the holder renews, frees or keeps a row. The holder column is new for each hold: pawl's ID of it, then who
//     has it, for people. A hold that somebody else took over or deleted is told as lost at the next renewal.
//   - Times are rounded up to what the column can store, so that no hold ends early.
//   - Certain outcomes. A request without an answer is settled, see [driver.Place].Leave: it cannot come into force
//     later.
//   - Renewals are one transaction for all holds of a client. A row that somebody else has locked delays no other's.
//
// # What it does not promise
//
//   - Tokens, unless the layout names a table for them, since the row has no number that every client raises. With it
//     each hold of pawl's gets a larger token than every one of pawl's before, raised in the transaction that takes the
//     row. The others' holds have none: they are outside of the order, and a guard at the resource does not see them.
//   - Once, Schedule, Election, fair locks, read-write locks and semaphores: the row has no room for them, and they are
//     [errors.ErrUnsupported]. A periodic job is TryDo at each tick, with a MinHold; docs/sql.md says what that
//     trusts.
//   - Order. Nobody queues: whoever asks first when the row is free gets it. Waiters look, all names of a client with
//     one statement, every 2 ms after a change and up to every 100 ms.
//   - Every name. The column takes a number of characters, all of them text; two names that its collation takes for the
//     same, such as Job and job in the usual tables of MySQL, are refused as [driver.ErrInvalid], whichever comes
//     second.
//
// # How it works
//
// Every step reads the row first, without any lock, and then changes it on condition that it is still the same. All
// times that are written come from that reading, so a request that arrives late cannot hold for longer than it was
// asked to.
//
// A row is taken in a transaction of several statements, so of an attempt without an answer only the COMMIT can be
// under way, and while it is, the server keeps the row locked. Leave waits for that lock, and then knows.
package tables
