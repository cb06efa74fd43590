package main

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
)

// The round-trip cases of a transaction with one UPDATE.
const (
	casePlain    = "plain"     // without a lock
	caseFence    = "fence"     // fence.Do, on a resource that has a high-water mark
	caseFenceNew = "fence-new" // fence.Do, on a new resource
	caseOnce     = "once"      // record.OnceInTx, with a new key
)

var transactionCases = []string{casePlain, caseFence, caseFenceNew, caseOnce}

// transactionClient stands in the place of a client's name in the results of measureTransactions.
const transactionClient = "transaction"

// measureTransactions counts the round trips to a database, opened with its driver's defaults. The locks are in memory,
// so they add none. The plain transaction is always measured, because the targets are relative to it.
func measureTransactions(ctx context.Context, b *backend, rtt time.Duration, cases []string) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+2000*rtt)
	defer cancel()
	db, err := sql.Open(b.sqlDriver, b.dsn)
	if err != nil {
		return nil, err
	}
	defer db.Close()
	locks := pawl.New(memlock.New())
	defer locks.Close()

	records := record.Table{Dialect: fence.MySQL}
	if b.kind == "postgres" {
		records.Dialect = fence.PostgreSQL
	}
	createRecords, err := records.CreateTable()
	if err != nil {
		return nil, err
	}
	for _, statement := range []string{createRecords, "DROP TABLE IF EXISTS bench_account",
		"CREATE TABLE bench_account (id int PRIMARY KEY, balance int)", "INSERT INTO bench_account VALUES (1, 0)"} {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			return nil, err
		}
	}
	update := func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "UPDATE bench_account SET balance = balance + 1 WHERE id = 1")
		return err
	}
	resource := newName()
	run := map[string]func() error{
		casePlain: func() error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer tx.Rollback()
			if err := update(ctx, tx); err != nil {
				return err
			}
			return tx.Commit()
		},
		caseFence:    func() error { return fence.Do(ctx, db, locks.Mutex(resource), update) },
		caseFenceNew: func() error { return fence.Do(ctx, db, locks.Mutex(newName()), update) },
		caseOnce: func() error {
			_, err := record.OnceInTx(ctx, locks, db, records, newName(), time.Hour,
				func(ctx context.Context, tx *sql.Tx) (bool, error) { return true, update(ctx, tx) })
			return err
		},
	}
	found := figures{}
	for _, name := range transactionCases {
		if name != casePlain && !slices.Contains(cases, name) {
			continue
		}
		// The median leaves out the first calls, which create tables and prepare statements.
		n, err := medianRoundTrips(rtt, 15, func() (time.Duration, error) { return timed(run[name]) })
		if err != nil {
			return found, fmt.Errorf("%s: %w", name, err)
		}
		found[name] = n
	}
	return found, nil
}
