// Package record commits a piece of work together with the record that it was done, in the caller's own SQL database,
// so that a request takes effect exactly once however often it is sent. [OnceInTx] runs the work, [OnceFenced] also
// holds a lock on the data and fences it, and a [Table] stores the records.
//
// pawl.Once is for work of any kind. It stores its record in the lock backend, separately from the work, so the work
// runs again if the process dies between the two. OnceInTx writes the record in the transaction of the work.
//
//	order, err := record.OnceInTx(ctx, locks, db, record.Table{}, "order:"+requestID, 24*time.Hour,
//		func(ctx context.Context, tx *sql.Tx) (Order, error) {
//			return insertOrder(ctx, tx, cart)
//		})
//
// # What is guaranteed
//
// For each key and window at most one transaction commits, and every caller that succeeds gets its result. This depends
// only on the table's primary key. The lock merely keeps callers from doing the same work concurrently: the guarantee
// holds if the lease is lost, the backend loses data, or the holder is paused.
//
// # What is not guaranteed
//
// Only what the function does through its transaction is tied to the record. An email is sent each time the function
// runs, and it may run again after an error, a crash, a lost lease or a conflict with another transaction. The window
// is measured by the database's clock.
package record
