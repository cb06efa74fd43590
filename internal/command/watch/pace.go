package watch

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// A listing may have to pass over every stored result, so the pause after it is a multiple of its duration. Without a
// viewer it only serves the alerts, which can wait longer.
const (
	minListInterval = 2 * time.Second
	maxListInterval = time.Minute
	listCostFactor  = 100

	maxIdleListInterval = 5 * time.Minute
	idleListCostFactor  = 1000

	pausePerName = maxListInterval / 5000
)

// repeatListing calls list, which returns how many entries it has found, as often as the cost allows.
func (s *Backend) repeatListing(ctx context.Context, list func(context.Context) (int, error)) {
	var previous time.Duration
	for {
		began := time.Now()
		n, err := list(ctx)
		took := time.Since(began)
		if err != nil && time.Since(s.State().LastSuccess) > pollTimeout {
			took = 0 // Polls fail too, so this is an outage and says nothing about the cost.
		}
		cost := min(took, previous) // One slow listing may have met a stall, or had to connect.
		previous = took

		least := max(minListInterval, time.Duration(n)*pausePerName)
		if errors.Is(err, errors.ErrUnsupported) {
			least = maxListInterval
		} else if err != nil {
			least = max(least, pollTimeout)
		}
		viewed := min(max(listCostFactor*cost, least), maxListInterval)
		idle := min(max(idleListCostFactor*cost, viewed), maxIdleListInterval)
		if !s.pause(ctx, began, viewed, idle) {
			return
		}
	}
}

// pause blocks for idle, or only for viewed if a user views the Board meanwhile or the backend has failed since the
// listing began. It returns false if ctx ends first.
func (s *Backend) pause(ctx context.Context, listed time.Time, viewed, idle time.Duration) bool {
	began := time.Now()
	views := s.views.Load()
	for wait := viewed; task.Sleep(ctx, wait); wait = pollInterval {
		if s.views.Load() != views || s.State().failed.After(listed) || time.Since(began) >= idle {
			return true
		}
	}
	return false
}
