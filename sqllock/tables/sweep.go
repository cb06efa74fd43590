package tables

import (
	"context"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

const (
	sweepEvery = time.Minute
	restsFor   = 10 * time.Minute // after its end a row is deleted
)

// clean deletes what pawl's own dead holders left, now and then, in tables where a free row has no use. Rows of others
// are theirs to delete.
func (d *Driver) clean() {
	due, now := d.sweep.Load(), driver.Now()
	if !d.lay.stays && int64(now) > due && d.sweep.CompareAndSwap(due, int64(now.Add(sweepEvery))) {
		d.life.Go(func() { d.do(d.life, "sweep", 10*time.Second, d.sweepSome) }) // what fails is done by the next one
	}
}

func (d *Driver) sweepSome(ctx context.Context, t *table) error {
	now, err := d.read(ctx, t, "")
	if err != nil {
		return err
	}
	s, until := d.statement(), "t."+d.quoted.until
	old := t.floor(now.now - restsFor.Microseconds())
	s.add("SELECT %s FROM %s AS t WHERE %s < %s", d.fields(t), d.quoted.table, until, t.time(s, old))
	by := "t." + d.quoted.by
	s.add(" AND (%s LIKE '________-____-____-____-____________:%%' OR %s LIKE 'kept/%%') ORDER BY %s LIMIT %d", by, by,
		until, 4*largestBatch)
	dead, err := d.scan(ctx, d.db, s, nil)
	if err != nil {
		return err
	}
	keys := slices.DeleteFunc(dead.order, func(key string) bool {
		_, _, _, own := parse(dead.rows[key].by)
		return !own
	})
	for some := range slices.Chunk(keys, largestBatch) {
		s := d.statement()
		s.add("DELETE FROM %s WHERE %s IN %s AND %s < %s", d.quoted.table, d.quoted.key,
			d.wire.list(s, some), d.quoted.until, t.time(s, old))
		if _, err := s.exec(ctx, d.db); err != nil {
			return err
		}
	}
	return nil
}
