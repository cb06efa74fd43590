package sqllock

import (
	"bytes"
	"context"
	"iter"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/pawl-lock/pawl/driver"
)

// Inspect reads a name's row. A minimum hold is shown as a hold of nobody, whose ID begins with "kept/"; a result that
// is remembered is not a hold, and not shown.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	out, stored := driver.Record{Name: name}, d.stored(name)
	l := d.looks.join(stored)
	runtime.Gosched() // let others that are about to ask come along
	select {
	case d.looks.turn <- struct{}{}:
	case <-ctx.Done():
		return out, d.life.Ready(ctx)
	}
	defer func() { <-d.looks.turn }()
	if l.seen == nil && l.err == nil {
		seen, err := d.see(ctx, "inspect", d.looks.leave(l), true)
		if err != nil && ctx.Err() != nil {
			return out, err // the others have time left, and ask again
		}
		l.seen, l.err = seen, err
	}
	if l.err != nil {
		return out, l.err
	}
	return l.seen.show(stored, name), nil
}

// looks puts calls of Inspect together: those that come while one is under way read their names in one statement. So
// who looks at a hundred names takes one connection of the pool, and not a hundred.
type looks struct {
	turn chan struct{} // capacity 1: who has it may read
	mu   sync.Mutex
	next *look
}

type look struct {
	names []string
	seen  *sight // under turn, as err
	err   error
}

func (s *looks) join(name string) *look {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil || len(s.next.names) == largestBatch {
		s.next = &look{}
	}
	if !slices.Contains(s.next.names, name) {
		s.next.names = append(s.next.names, name)
	}
	return s.next
}

// leave returns the names of l, to which none is added any more.
func (s *looks) leave(l *look) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == l {
		s.next = nil
	}
	return l.names
}

// show is the record of a name for people. Who is dead does not wait.
func (s *sight) show(stored, name string) driver.Record {
	r := s.of(stored)
	r.Bury(s.lives)
	return r.Shown(s.Moment, name)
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
				rec := page.show(r.Name, strings.TrimPrefix(r.Name, d.opts.Prefix))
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

// after is the smallest string of bytes that is larger than all that begin with prefix; nil: there is none.
func after(prefix []byte) []byte {
	end := bytes.TrimRight(prefix, "\xff")
	if len(end) == 0 {
		return nil
	}
	end = bytes.Clone(end)
	end[len(end)-1]++
	return end
}
