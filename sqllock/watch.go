package sqllock

import (
	"context"
	"strings"

	"github.com/pawl-lock/pawl/internal/task"
)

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

// ids are those of all holds, as one text.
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
