package main

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// observedDriver counts renewals, and records those of a hold whose release has returned. It tolerates one, which may
// have been in flight. A force-release does not count: the holder learns of it only from a response.
type observedDriver struct {
	driver.Driver
	client   int
	journal  *journal
	renewals atomic.Int64
	released sync.Map // the number of renewals since the release, by hold ID
}

func (s *observedDriver) Renew(ctx context.Context, hs []driver.Hold) []error {
	s.renewals.Add(int64(len(hs)))
	for _, h := range hs {
		if n, over := s.released.Load(h.ID); over && n.(*atomic.Int64).Add(1) > 1 {
			s.journal.write(record{Op: opLateRenewal, Client: s.client, Name: h.Name, Token: h.Token, Start: now()})
		}
	}
	return s.Driver.Renew(ctx, hs)
}

func (s *observedDriver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	err := s.Driver.Release(ctx, h, end)
	if err == nil && !workload.IsForceRelease(ctx) {
		s.released.Store(h.ID, new(atomic.Int64))
	}
	return err
}
