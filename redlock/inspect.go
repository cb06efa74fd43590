package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

type records = []driver.Record

// view is what the members that answered say of one name.
type view struct {
	limit int
	holds map[string][]driver.HeldBy // by ID, one for each member that shows it
}

// record returns the majority's view: what so many members have, together with those that did not answer, that it may
// be a hold of the quorum.
func (d *Driver) record(name string, v *view, silent int) driver.Record {
	out := driver.Record{Name: name, Waiters: -1}
	if v == nil {
		return out
	}
	for _, hs := range v.holds {
		if len(hs)+silent < d.majority {
			continue
		}
		h := hs[0]
		slices.SortFunc(hs, func(a, b driver.HeldBy) int {
			return cmp.Compare(forever(b.Remaining), forever(a.Remaining))
		})
		h.Remaining = hs[min(d.majority, len(hs))-1].Remaining
		for _, x := range hs {
			if x.Token != h.Token {
				h.Token = 0
			}
			if h.Who == (driver.Holder{}) {
				h.Who = x.Who
			}
			if h.Since.IsZero() {
				h.Since = x.Since
			}
		}
		h.Token = d.token(h.ID, h.Token)
		out.Holds = append(out.Holds, h)
	}
	if len(out.Holds) > 0 {
		out.Limit = v.limit
	}
	slices.SortFunc(out.Holds, func(a, b driver.HeldBy) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// Inspect asks all members and shows the holds that a majority has, or may have if some do not answer. Less than a
// majority of answers is an error. Waiters are not known, and the token of a hold that another process got only when
// all members gave it the same number: which of several the quorum agreed on is known to nobody but the holder.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	views, silent, err := d.look(ctx, "inspect", func(ctx context.Context, in driver.Inspector) (records, error) {
		r, err := in.Inspect(ctx, name)
		return records{r}, err
	})
	if err != nil {
		return driver.Record{}, err
	}
	return d.record(name, views[name], silent), nil
}

// List asks all members and yields the names of which Inspect would show a hold, sorted.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		views, silent, err := d.look(ctx, "list", func(ctx context.Context, in driver.Inspector) (records, error) {
			var rs records
			for r, err := range in.List(ctx, prefix) {
				if err != nil {
					return nil, err
				}
				rs = append(rs, r)
			}
			return rs, nil
		})
		if err != nil {
			yield(driver.Record{}, err)
			return
		}
		for _, name := range slices.Sorted(maps.Keys(views)) {
			if r := d.record(name, views[name], silent); len(r.Holds) > 0 && !yield(r, nil) {
				return
			}
		}
	}
}

// look asks all members what they show. It returns what is shown of each name, and how many members did not answer.
func (d *Driver) look(ctx context.Context, op string,
	read func(context.Context, driver.Inspector) (records, error)) (views map[string]*view, silent int, err error) {
	if err := d.life.Ready(ctx); err != nil {
		return nil, 0, err
	}
	views = map[string]*view{}
	e := d.poll(op, d.majority)
	unable := 0
	type shown struct {
		rs  records
		err error
	}
	answers := ask(d, d.nodeLimit(0), func(ctx context.Context, m *member) (s shown) {
		in, ok := m.d.(driver.Inspector)
		if !ok {
			return shown{err: errors.ErrUnsupported}
		}
		s.rs, s.err = read(ctx, in)
		return s
	})
	why := gather(ctx, d, answers, true, func(m *member, s shown) bool {
		for _, r := range s.rs {
			add(views, r)
		}
		if errors.Is(s.err, errors.ErrUnsupported) {
			unable++
		}
		return e.note(m, s.err)
	})
	if unable > len(d.members)-d.majority {
		return nil, 0, fmt.Errorf("redlock: %s: %d of %d members cannot: %w", op, unable, len(d.members),
			errors.ErrUnsupported)
	}
	return views, len(d.members) - e.OK, e.result(why)
}

func add(views map[string]*view, r driver.Record) {
	v := views[r.Name]
	if v == nil {
		v = &view{holds: map[string][]driver.HeldBy{}}
		views[r.Name] = v
	}
	v.limit = max(v.limit, r.Limit)
	for _, h := range r.Holds {
		v.holds[h.ID] = append(v.holds[h.ID], h)
	}
}
