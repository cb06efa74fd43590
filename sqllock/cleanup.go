package sqllock

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

const (
	retention       = time.Minute // for how long the row of an unused name stays
	cleanupInterval = 5 * time.Second
	cleanupBatch    = 500
)

// cleanup deletes the rows of unused names and dead processes in the background. Each run scans a bounded range of the
// primary key and continues where the last one stopped, so its cost does not depend on the size of the table.
type cleanup struct {
	d *Driver

	mu      sync.Mutex
	running bool
	next    time.Time

	cursor []byte // used only by the goroutine that runs
}

// startIfDue is called after writes, so a driver that only reads never deletes. The first run is delayed, so that a
// short-lived process rarely scans the table.
func (c *cleanup) startIfDue() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.next.IsZero() {
		c.next = now.Add(rand.N(cleanupInterval))
	}
	if !c.running && now.After(c.next) {
		c.next, c.running = now.Add(task.Jitter(cleanupInterval)), c.d.life.Go(c.run)
	}
}

// run continues for as long as it finds many unused rows. The next run retries what fails.
func (c *cleanup) run() {
	for deleted := cleanupBatch; deleted >= cleanupBatch/2; {
		if c.d.withConn(c.d.life, "clean up", statementTimeout, func(ctx context.Context, conn *conn) error {
			return conn.dialect.transact(ctx, conn, func() (err error) {
				deleted, err = c.deleteUnused(ctx, conn)
				return err
			})
		}) != nil {
			break
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = false
}

func (c *cleanup) deleteUnused(ctx context.Context, conn *conn) (int, error) {
	// The statement leaves out rows whose token is ahead of the clock: deleting one would lift the floor of every name.
	page, next, err := conn.page(ctx, "unused", c.cursor, maxKey, cleanupBatch, retention.Microseconds())
	if err != nil || page.readOnly || !page.version.Valid { // Without the state row there is no floor to raise.
		return 0, err
	}
	c.cursor = next
	var keys [][]byte
	var revisions []int64
	var floor int64
	for _, r := range page.order {
		if r.RemoveDeadWaiters(page.isAlive); r.err == nil && len(r.Queue) == 0 && r.End() <= page.Now {
			keys = append(keys, c.d.product.key(r.Name))
			revisions, floor = append(revisions, r.rev), max(floor, r.Last)
		}
	}
	if floor > page.floor {
		// No row changes if the server has become read-only, or if another process cleans up the same rows.
		n, err := rowsAffected(conn.exec(ctx, "raise_floor", floor))
		if n == 0 {
			return 0, err
		}
	}
	if len(keys) > 0 {
		// Rows that others keep locked are not counted, or run would never end.
		n, err := rowsAffected(conn.exec(ctx, "delete", keys, revisions))
		if err != nil {
			return 0, err
		}
		keys = keys[:n]
	}
	_, err = conn.exec(ctx, "delete_heartbeats", retention.Microseconds())
	return len(keys), err
}
