// Package sqllock keeps pawl's locks in PostgreSQL, MySQL, MariaDB or SQLite. [New] returns a [Driver] on the caller's
// *sql.DB, [NewPgx] on a pool of pgx, and [Open] on a pool of its own. [Options] name the tables. Package
// [github.com/pawl-lock/pawl/sqllock/tables] shares the lock tables of other programs.
//
// Importing this package links pgx and go-sql-driver/mysql (MPL-2.0), whichever database is used. Both register with
// database/sql, so a program that imports another driver named "mysql" panics at start-up.
//
// # Guarantees
//
//   - Mutual exclusion among all clients with the same tables and [Options], for as long as a hold is renewed within
//     its TTL.
//   - Every write is one autocommit statement. No transaction or row lock spans a round trip, so locks are exclusive
//     at any isolation level and behind any pooler, and a host that vanishes blocks nobody beyond its TTL. If PostgreSQL
//     has received only part of that host's last request, a blocked client with the same database role ends the session.
//   - A free name takes one statement to acquire and one to release. One that the client has just seen in use may take
//     two to acquire.
//   - Only the server's clock decides expiry. Client clocks and session time zones do not.
//   - Fencing tokens increase across release, expiry, force-release, cleanup and a clock that is set back.
//   - Waiters are queued in order of arrival. A waiting writer blocks new readers, and small requests for permits do
//     not starve a large one. A waiter that does not acquire within its grace period loses its position.
//   - [driver.ErrHeld] means that the name is held or reserved for a waiter. A lost write race is retried.
//   - After [driver.Place].Leave, a delayed copy of a request acquires nothing.
//
// # Not guaranteed
//
//   - If the server's clock is set forward, holds expire early and two holders may overlap.
//   - A failover to a replica that lags loses locks and tokens.
//   - Above PostgreSQL's default isolation level, a distant process can time out on a busy name, or lose its lease.
//   - A process that is paused for longer than its TTL does not know that it has lost its hold. Only a fencing token
//     protects against that: see [github.com/pawl-lock/pawl/fence.Do].
//
// # Waiting
//
// PostgreSQL notifies waiters and holders through LISTEN/NOTIFY, on one connection per driver. That needs pgx, a pool
// of at least three connections, and no pooler. Otherwise, and on MySQL, the driver polls all names that it waits for
// with one statement, every 2 to 100 ms, and a holder learns of a force-release at its next renewal. See
// [Driver.Waiting].
//
// # SQLite
//
// SQLite is for a few processes of one machine. Each step is a transaction with the database's one write lock, so a
// long transaction, or a process that is paused in one, delays all locks and renewals. The machine's boot-time clock
// decides expiry on Linux, and the wall clock elsewhere. Waiters poll.
package sqllock
