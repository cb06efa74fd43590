package recipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
)

// distantDriver delays each acquisition.
type distantDriver struct {
	*memlock.Driver
	latency time.Duration
}

func (d distantDriver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	time.Sleep(d.latency)
	return d.Driver.Enter(ctx, r)
}

func TestShardsRunOnceAndOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, shards, ticks = 3, 16, 20
		var mu sync.Mutex
		var runs [ticks][shards]int
		var byNode [nodes]int

		ctx, stop := context.WithTimeout(t.Context(), ticks*time.Hour-time.Minute)
		defer stop()
		backend := memlock.New()
		var running sync.WaitGroup
		for node := range nodes {
			locks := pawl.New(distantDriver{backend.Share(), time.Duration(node) * time.Millisecond})
			defer locks.Close()
			bill := func(ctx context.Context, shard int) error {
				mu.Lock()
				defer mu.Unlock()
				runs[pawl.Tick(ctx).UTC().Hour()][shard]++
				byNode[node]++
				return nil
			}
			running.Go(func() {
				if err := BillHourly(ctx, locks, shards, bill); !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
				}
			})
		}
		running.Wait()

		for tick, counts := range runs {
			if slices.Min(counts[:]) != 1 || slices.Max(counts[:]) != 1 {
				t.Errorf("VIOLATION: the shards of tick %d ran %v times", tick, counts)
			}
		}
		// A tenth is eight standard deviations below a node's expected share.
		if slices.Min(byNode[:]) < shards*ticks/10 {
			t.Errorf("the nodes ran %v shards, want about a third each", byNode)
		}
	})
}

func TestShardsReturnAPermanentError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := client(t, memlock.New()).With(pawl.Options{TTL: -time.Second})
		err := BillHourly(t.Context(), locks, 4, func(context.Context, int) error { return nil })
		if !errors.Is(err, pawl.ErrInvalid) {
			t.Errorf("got %v, want ErrInvalid", err)
		}
	})
}

// The first node shuts down after half of the rows. The second one repeats the tick, and then runs the next.
func TestShardsBillEachRowOnceDespiteAShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows, ticks = 10, 2
		db, records := openDatabase(t, "CREATE TABLE charges (id INTEGER, tick INTEGER)")
		backend := memlock.New()

		visits := 0
		runNode := func(shutDownAtVisit int) {
			ctx, shutDown := context.WithTimeout(t.Context(), 90*time.Minute)
			defer shutDown()
			locks := client(t, backend)
			BillHourly(ctx, locks, 1, func(ctx context.Context, _ int) error {
				for id := range rows {
					if err := billRow(ctx, locks, db, records, id); err != nil {
						return err
					}
					visits++
					if visits == shutDownAtVisit {
						shutDown()
					}
				}
				return nil
			})
		}
		runNode(rows / 2)
		runNode(0)

		if want := rows/2 + ticks*rows; visits != want {
			t.Errorf("the nodes have visited %d rows, want %d", visits, want)
		}
		var charges, distinct int
		err := db.QueryRow("SELECT count(*), count(DISTINCT id || ':' || tick) FROM charges").Scan(&charges, &distinct)
		if err != nil {
			t.Fatal(err)
		}
		if charges != ticks*rows || distinct != charges {
			t.Errorf("VIOLATION: %d charges, of which %d are distinct, want %d", charges, distinct, ticks*rows)
		}
	})
}

// billRow follows the advice of the recipe.
func billRow(ctx context.Context, locks *pawl.Client, db *sql.DB, records record.Table, id int) error {
	const window = 30 * 24 * time.Hour
	key := fmt.Sprint("bill:", id, ":", pawl.Tick(ctx).UTC().Format("2006-01-02T15"))
	_, err := record.OnceInTx(ctx, locks, db, records, key, window, func(ctx context.Context, tx *sql.Tx) (bool, error) {
		_, err := tx.ExecContext(ctx, "INSERT INTO charges VALUES (?, ?)", id, pawl.Tick(ctx).Unix())
		return true, err
	})
	return err
}

func TestShardContinuesAfterARunThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), 150*time.Minute)
		defer stop()

		var runs atomic.Int64
		BillHourly(ctx, client(t, memlock.New()), 1, func(ctx context.Context, _ int) error {
			if runs.Add(1) == 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		if runs.Load() != 3 {
			t.Errorf("%d runs in three ticks", runs.Load())
		}
	})
}
