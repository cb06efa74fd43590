package records

import (
	"cmp"
	"context"
	"fmt"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/outcome"
)

// A process sends one request at a time for a name. So its readers and permits that are released at the same moment share
// a write, as their renewals do. With a write each, the last would time out.

// release is one call of Release.
type release struct {
	hold   driver.Hold
	end    driver.End
	result error // counts only if its batch has no error
}

// releaseBatch is the releases of one request. The caller of the first sends it. Others can join for as long as it is
// entry.releases, which ends before it is first applied.
type releaseBatch struct {
	releases []*release
	err      error
	done     chan struct{} // closed when err and the results are set
}

// Release implements [driver.Driver]. The record stays, with the last token, until cleanup deletes it.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	d.unlisten(h.Name, h.ID, h.Token)
	if err := d.life.Ready(ctx); err != nil {
		return err
	}
	if isForeign(h) {
		end = driver.End{}
	}
	e := d.ref(h.Name)
	defer d.unref(e)
	own := &release{hold: h, end: end}
	batch, first := d.joinBatch(e, own)
	if first {
		d.sendBatch(ctx, e, batch, h)
		return cmp.Or(batch.err, own.result)
	}
	select {
	case <-batch.done:
		return cmp.Or(batch.err, own.result)
	case <-ctx.Done():
		return outcome.Unknown(fmt.Errorf("%s: the outcome of a release is unknown: %w", d.opts.Backend, causeOr(ctx, nil)))
	}
}

// joinBatch adds r to a batch, and reports whether that is a new one.
func (d *Driver) joinBatch(e *entry, r *release) (batch *releaseBatch, first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	shared := r.hold.Kind == driver.Read || r.hold.Kind == driver.Permits
	if shared && e.releases != nil {
		e.releases.releases = append(e.releases.releases, r)
		return e.releases, false
	}
	batch = &releaseBatch{releases: []*release{r}, done: make(chan struct{})}
	if shared {
		e.releases = batch
	}
	return batch, true
}

// sealBatch keeps further releases from joining a batch. It may be repeated.
func (d *Driver) sealBatch(e *entry, batch *releaseBatch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e.releases == batch {
		e.releases = nil
	}
}

// sendBatch runs the request of a batch, whose first release is that of h.
func (d *Driver) sendBatch(ctx context.Context, e *entry, batch *releaseBatch, h driver.Hold) {
	req := &request{timeout: cmp.Or(h.TTL, defaultTimeout), releases: true}
	req.apply = func(v *view, r *state.Record) error {
		d.sealBatch(e, batch)
		for _, release := range batch.releases {
			release.apply(v, r)
		}
		return nil
	}
	batch.err = d.do(ctx, h.Name, req)
	d.sealBatch(e, batch)
	close(batch.done)
}

func (r *release) apply(v *view, record *state.Record) {
	r.result = record.Release(v.step(), r.hold, r.end)
	if r.result == nil && record.Kind == driver.Once && r.end.Keep > 0 {
		// Waiters read a result without a position. Their grace periods would take the space that is reserved for it.
		record.Queue = nil
	}
}
