package recipes

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// This file tests the code of docs/guides/jobs.md.

// The first run of each tick commits and then fails, so every tick runs twice.
func TestFeesAreChargedOnceADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const days = 3
		db, _ := openDatabase(t, "CREATE TABLE accounts (balance INT, daily_fee INT); INSERT INTO accounts VALUES (100, 1)")
		ctx, stop := context.WithTimeout(t.Context(), days*24*time.Hour-time.Minute)
		defer stop()

		backend := memlock.New()
		var runs atomic.Int32
		var nodes sync.WaitGroup
		for range 3 {
			locks := client(t, backend)
			charge := ChargeFees(locks, db, time.UTC)
			job := locks.Schedule("fees", 24*time.Hour).With(pawl.ScheduleOptions{Retries: 3})
			nodes.Go(func() {
				job.Run(ctx, func(ctx context.Context) error {
					err := charge(ctx)
					if runs.Add(1)%2 == 1 {
						return errors.New("a failure after the commit")
					}
					return err
				})
			})
		}
		nodes.Wait()

		var balance int
		if err := db.QueryRow("SELECT balance FROM accounts").Scan(&balance); err != nil {
			t.Fatal(err)
		}
		if runs.Load() != 2*days {
			t.Errorf("%d runs, want %d", runs.Load(), 2*days)
		}
		if balance != 100-days {
			t.Errorf("VIOLATION: the balance is %d after %d days, want %d", balance, days, 100-days)
		}
	})
}

// serveWithJob has the outline of the function run in docs/guides/getting-started.md.
func serveWithJob(ctx context.Context, locks *pawl.Client, runReport func(context.Context, *pawl.Client) error) (err error) {
	defer func() { err = errors.Join(err, locks.Close()) }()

	ctx, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		done <- runReport(ctx, locks)
		stop() // If Run has failed, shut the service down.
	}()
	defer func() { // This runs before the deferred locks.Close.
		stop()
		err = errors.Join(err, <-done)
	}()

	<-ctx.Done()
	return nil
}

func TestServiceWaitsForItsJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()

		err := serveWithJob(ctx, client(t, memlock.New()), func(ctx context.Context, locks *pawl.Client) error {
			<-ctx.Done()
			time.Sleep(time.Minute)
			return locks.Mutex("still open").Do(t.Context(), func(context.Context) error { return nil })
		})
		if err != nil {
			t.Errorf("the client was closed before the job had returned: %v", err)
		}
	})
}

func TestServiceEndsIfItsJobFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := serveWithJob(t.Context(), client(t, memlock.New()), func(context.Context, *pawl.Client) error { return pawl.ErrDenied })
		if !errors.Is(err, pawl.ErrDenied) {
			t.Errorf("got %v, want ErrDenied", err)
		}
	})
}
