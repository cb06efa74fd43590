package plain_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// Acquisitions that wait for another program's insert would occupy every connection of the pool.
func testRenewalBesideAcquisitions(t *testing.T, db rowtest.Database) {
	const conns = 5
	pool := db.Server.DB()
	pool.SetMaxOpenConns(conns)
	d, h := onPool(t, db, pool, tables.Plain{Table: "loaded"}), holdOf("held")
	if err := rowtest.Try(t.Context(), d, h); err != nil {
		t.Fatal(err)
	}
	tx, err := db.DB.Begin()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec("INSERT INTO loaded VALUES ('other', 'worker', '2999-01-01 00:00:00')"); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer tx.Commit()
	for range 10 * conns {
		wg.Go(func() { rowtest.Try(t.Context(), d, holdOf("other")) })
	}
	time.Sleep(time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	h.TTL = time.Hour
	if err := errors.Join(d.Renew(ctx, []driver.Hold{h})[0], d.Release(ctx, h, driver.End{})); err != nil {
		t.Error(err)
	}
}

func testOneOfSimultaneousTriesWins(t *testing.T, db rowtest.Database) {
	for _, layout := range []tables.Layout{
		tables.Plain{Table: "raced_plain"}, tables.ShedLock{Table: "raced_shedlock", Tokens: "raced_tokens"},
	} {
		d := onPool(t, db, db.DB, layout)
		for round := range 4 {
			var winners atomic.Int32
			var winner driver.Hold
			var wg sync.WaitGroup
			for i := range 8 {
				wg.Go(func() {
					h := holdOf("x")
					h.ID += fmt.Sprint(10*round + i)
					err := rowtest.Try(t.Context(), d, h)
					if err == nil && winners.Add(1) == 1 {
						winner = h
					} else if !errors.Is(err, driver.ErrHeld) {
						t.Errorf("%sa request that did not win returned %v", testkit.ViolationIf(err == nil), err)
					}
				})
			}
			wg.Wait()
			if err := d.Release(t.Context(), winner, driver.End{}); err != nil {
				t.Fatalf("%d winners: %v", winners.Load(), err)
			}
		}
	}
}
