package server

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Requests beyond the limit collect by their shared arguments, and one that is abandoned before it is sent is left out.
func TestBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{Life: task.NewLifetime(t.Context())}
		s.topology.found.Store(&findings{mode: single, at: driver.Now()})
		s.merger.inFlight = wire.MaxInFlight
		script, errs := &Script{perRequest: 1}, make(chan error, 4)
		for _, r := range []struct {
			id, ttl string
			timeout time.Duration
		}{{"a", "1", time.Hour}, {"b", "2", time.Hour}, {"c", "1", time.Second}, {"d", "1", time.Hour}} {
			request := &Request{Script: script, Keys: []string{"key " + r.id}, Args: []string{r.id, r.ttl}}
			go func() {
				_, err := s.merge(context.Background(), request, time.Now().Add(r.timeout))
				errs <- err
			}()
			synctest.Wait()
		}
		if err := <-errs; !errors.Is(err, driver.ErrNotDone) {
			t.Errorf("a request that was never sent: %v", err)
		}
		batch := s.merger.next().members
		all, _ := combine(batch)
		if all.Names != 2 || !slices.Equal(all.Args, []string{"a", "d", "1"}) ||
			!slices.Equal(all.Keys, []string{"key a", "key d"}) {
			t.Errorf("the first batch has %d requests: %q %q", len(batch), all.Keys, all.Args)
		}
		if len(s.merger.next().members) != 1 || s.merger.next() != nil || s.merger.inFlight != wire.MaxInFlight-1 {
			t.Errorf("after the last batch, %d are in flight", s.merger.inFlight)
		}
		for range 3 {
			if err := <-errs; driver.Certain(err) {
				t.Errorf("VIOLATION: a request that was sent and has no response: %v", err)
			}
		}
	})
}
