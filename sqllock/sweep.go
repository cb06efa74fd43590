package sqllock

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

const (
	restsFor   = time.Minute // after nobody has had or wanted its name for that long, a row is deleted
	sweepEvery = 5 * time.Second
	sweepRows  = 500
)

// sweeper deletes rows that are dead for long, beside the requests.
type sweeper struct {
	d    *Driver
	mu   sync.Mutex // also while it sweeps
	next time.Time
	last *sight // the page that was swept last
}

// start sweeps if it is time. Not at once: a process that lives for a moment only should not read the table, unless
// there are many of them.
func (s *sweeper) start() {
	if !s.mu.TryLock() {
		return // it sweeps
	}
	defer s.mu.Unlock()
	now := time.Now()
	if s.next.IsZero() {
		s.next = now.Add(rand.N(sweepEvery))
	}
	if now.After(s.next) {
		s.next = now.Add(task.Jitter(sweepEvery))
		s.d.life.Go(s.work)
	}
}

// work looks at some rows, and goes on for as long as most of them are dead. What fails is done by the next one.
func (s *sweeper) work() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		ctx, cancel := context.WithTimeout(s.d.life, longestStatement)
		n, err := s.sweep(ctx)
		cancel()
		if err != nil || n < sweepRows/2 {
			return
		}
	}
}

func (s *sweeper) sweep(ctx context.Context) (int, error) {
	page, err := s.d.page(ctx, nil, nil, s.last, sweepRows)
	if err != nil {
		return 0, err
	}
	if s.last = page; len(page.order) < sweepRows {
		s.last = nil
	}
	var dead []*record
	floor, old := int64(0), page.Now-restsFor.Microseconds()
	for _, r := range page.order {
		r.RemoveDeadWaiters(page.lives)
		// who was raised stays, or all names would follow
		if len(r.Queue) == 0 && r.End() < old && r.written < old && r.Last < page.Now {
			dead = append(dead, r)
			floor = max(floor, r.Last)
		}
	}
	return len(dead), s.d.sql.bury(ctx, floor, dead)
}
