package sqllock

import (
	"bytes"
	"context"
	"iter"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
)

// Inspect reads a name's row. A minimum hold is shown as a hold of nobody, whose ID begins with "kept/"; a result that
// is remembered is not a hold, and not shown.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	var out driver.Record
	// As a request, so that those who look at a hundred names share one statement.
	o := d.op(name, func(s *step, r *record) error {
		if len(r.Queue) > 0 && s.Alive == nil {
			return state.ErrLivenessUnknown
		}
		out = show(r.Record, s.Moment, s.Alive, name)
		return nil
	})
	o.reads = true
	if err := d.do(ctx, "inspect", longestStatement, o); err != nil {
		return driver.Record{Name: name}, err // the queue may still write to out
	}
	return out, nil
}

// show returns a record for people. Who is dead does not wait.
func show(r state.Record, m state.Moment, lives func(string) bool, name string) driver.Record {
	r.Contents = r.Contents.Clone()
	r.Purge(m.Now)
	r.RemoveDeadWaiters(lives)
	return r.Describe(m, name)
}

const listPage = 256

// List reads the table in pages. No connection is used while the caller looks at a page.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		from := []byte(d.opts.Prefix + prefix)
		end := after(from)
		var page *sight
		for {
			var err error
			page, err = d.page(ctx, from, end, page, listPage)
			if err != nil {
				yield(driver.Record{}, err)
				return
			}
			for _, r := range page.order {
				rec := show(r.Record, page.Moment, page.lives, strings.TrimPrefix(r.Name, d.opts.Prefix))
				if !strings.HasPrefix(r.Name, string(from)) || len(rec.Holds) == 0 && rec.Waiters == 0 {
					continue
				}
				if !yield(rec, nil) {
					return
				}
			}
			if len(page.order) < listPage {
				return
			}
		}
	}
}

// after returns the smallest string of bytes that is larger than all that begin with prefix; nil: there is none.
func after(prefix []byte) []byte {
	end := bytes.TrimRight(prefix, "\xff")
	if len(end) == 0 {
		return nil
	}
	end = bytes.Clone(end)
	end[len(end)-1]++
	return end
}

// watch is one observer of a name.
type watch struct {
	name  string // as stored
	ticks chan struct{}
	saw   string // the IDs of the holds, "" while the name is free
}

// Watch reports when the hold of a name begins or ends; renewals and waiters are not reported. The end of a hold whose
// process died is noticed within about a second.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	t := &watch{name: d.stored(name), ticks: make(chan struct{}, 1)}
	seen, err := d.see(ctx, "watch", []string{t.name}, false)
	if err != nil {
		return nil, err
	}
	t.saw = seen.of(t.name).ids()
	w := &d.waker
	w.mu.Lock()
	w.watches[t] = struct{}{}
	w.start()
	w.mu.Unlock()
	w.look()
	return d.life.Relay(ctx, t.ticks, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.watches, t)
	})
}

// ids returns those of all holds, as one text.
func (r *record) ids() string {
	var all strings.Builder
	for _, h := range r.Holds {
		all.WriteString(h.ID + " ")
	}
	return all.String()
}

// tick tells the observers of a name whose holds are others than at the last look.
func tick(watches []*watch, r *record) {
	for _, t := range watches {
		if t.name == r.Name && t.saw != r.ids() {
			t.saw = r.ids()
			task.Wake(t.ticks)
		}
	}
}
