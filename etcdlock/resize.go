package etcdlock

import (
	"cmp"
	"context"
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

// Resize changes the capacity of a semaphore, by changing what the keys of all its contenders say. Whoever comes
// meanwhile and was told the old one is told the new one in a further round.
func (d *Driver) Resize(ctx context.Context, name string, limit int) error {
	if err := cmp.Or(d.life.Ready(ctx), driver.CheckName(name), driver.CheckLimit(limit)); err != nil {
		return err
	}
	ctx, stop := d.bound(ctx, inspectLimit)
	defer stop()
	target := 0 // how often it was changed, this time included
	for {
		q, err := d.look(ctx, d.base(name))
		if err != nil {
			return err
		}
		if err := mismatch(q.line, &driver.Request{Hold: driver.Hold{Kind: driver.Permits}}, false); err != nil {
			return err
		}
		if q.result != nil {
			return &driver.MismatchError{Have: driver.Once, Want: driver.Permits}
		}
		old, resized := q.limit()
		switch {
		case old == 0 && target > 0: // all have left since
			return nil
		case old == 0:
			return driver.ErrNotHeld
		case target == 0:
			target = resized + 1
		}
		changes := q.resize(limit, target)
		if len(changes) == 0 {
			return nil
		}
		for some := range slices.Chunk(changes, perTxn) {
			if _, _, err := d.txn(ctx, nil, some, nil); err != nil {
				return err
			}
		}
	}
}

// resize changes the keys that do not say that the limit was changed so often.
func (q *queue) resize(limit, resized int) []op {
	var changes []op
	holds := q.holders()
	for i := range q.line {
		c := &q.line[i]
		if c.form != formPermit || c.note == nil || c.note.Resized >= resized {
			continue
		}
		note := *c.note
		note.Limit, note.Resized, note.Holds = limit, resized, holds[i]
		changes = append(changes, nested(created(c.key, c.rev), []op{rewrite(c.key, note.text())}, nil))
	}
	return changes
}
