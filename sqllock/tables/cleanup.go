package tables

import (
	"context"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

const (
	cleanupInterval = time.Minute
	retention       = 10 * time.Minute // for how long an expired row stays
)

// cleanupIfDue deletes expired rows of pawl's own holders in the background, in tables that do not keep free rows. It
// leaves the rows of other programs alone.
func (d *Driver) cleanupIfDue() {
	due, now := d.nextCleanup.Load(), driver.Now()
	if !d.layout.keepsFreeRows && int64(now) > due && d.nextCleanup.CompareAndSwap(due, int64(now.Add(cleanupInterval))) {
		// The next run retries what fails.
		d.life.Go(func() { d.do(d.life, "clean up", 10*time.Second, d.deleteExpired) })
	}
}

func (d *Driver) deleteExpired(ctx context.Context, t *table) error {
	now, err := d.readPrimary(ctx, t, "")
	if err != nil {
		return err
	}
	s, until := d.statement(), "t."+d.quoted.until
	old := t.floor(now.now - retention.Microseconds())
	s.add("SELECT %s FROM %s AS t WHERE %s < %s", d.fields(t), d.quoted.table, until, t.time(s, old))
	by := "t." + d.quoted.by
	s.add(" AND (%s LIKE '________-____-____-____-____________:%%' OR %s LIKE 'kept/%%') ORDER BY %s LIMIT %d", by, by,
		until, 4*maxBatch)
	expired, err := d.scan(ctx, d.db, s, nil)
	if err != nil {
		return err
	}
	keys := slices.DeleteFunc(expired.order, func(key string) bool {
		_, _, _, own := parse(expired.rows[key].by)
		return !own
	})
	for batch := range slices.Chunk(keys, maxBatch) {
		s := d.statement()
		d.syntax.deleteExpired(s, t, batch, old)
		if _, err := s.exec(ctx, d.db); err != nil {
			return err
		}
	}
	return nil
}
