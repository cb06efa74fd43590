package server

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// slowClient is a library that ignores contexts. Each command returns when respond receives.
type slowClient struct {
	wire.Client
	pool    string
	respond chan struct{}

	mu     sync.Mutex
	sent   []string
	purges int
}

func (*slowClient) Cluster() bool                                   { return false }
func (*slowClient) HonorsDeadline() bool                            { return false }
func (c *slowClient) Pool(context.Context, string, wire.Use) string { return c.pool }

func (c *slowClient) Do(_ context.Context, cmd wire.Command) wire.Result {
	c.mu.Lock()
	c.sent = append(c.sent, cmd.Name)
	c.mu.Unlock()
	<-c.respond
	return wire.Result{}
}

func (c *slowClient) Purge(context.Context, wire.Command, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.purges++
}

func TestRenewalsGoFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &slowClient{pool: "server", respond: make(chan struct{})}
		s := New(c, Options{})
		defer s.Close()
		defer close(c.respond)
		send := func(ctx context.Context, name string, p Priority) {
			go s.Do(ctx, Request{Args: []string{name}, Priority: p})
			synctest.Wait()
		}
		for range wire.MaxInFlight {
			send(t.Context(), "in flight", Ordinary)
		}
		cancelled, cancel := context.WithCancel(t.Context())
		send(t.Context(), "acquire 1", Ordinary)
		send(t.Context(), "acquire 2", Ordinary)
		send(t.Context(), "release", Finishing)
		send(cancelled, "cancelled", Renewal)
		send(t.Context(), "renew", Renewal)
		cancel()
		for range 4 {
			synctest.Wait()
			c.respond <- struct{}{}
		}
		synctest.Wait()
		want := []string{"renew", "release", "acquire 1", "acquire 2"}
		if got := c.sent[wire.MaxInFlight:]; !slices.Equal(got, want) {
			t.Errorf("the waiting requests were sent as %q, want %q", got, want)
		}
	})
}

// Callers whose deadlines are shorter than the timeout of an attempt use a shared connection that is silent.
func TestAbandonedCallsDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 10
		c := &slowClient{respond: make(chan struct{})}
		s := New(c, Options{MaxShared: limit})
		defer s.Close()
		defer close(c.respond)
		send := func(p Priority) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			_, err := s.Do(ctx, Request{Args: []string{"GET"}, Priority: p})
			return err
		}
		for i := range 10 * limit {
			if err := send(Ordinary); errors.Is(err, driver.ErrNotDone) != (i >= limit) {
				t.Fatalf("request %d: %v", i, err)
			}
		}
		c.mu.Lock()
		if len(c.sent) != limit || c.purges == 0 {
			t.Errorf("%d calls are in the library, and there were %d purges", len(c.sent), c.purges)
		}
		c.mu.Unlock()
		if err := send(Renewal); errors.Is(err, driver.ErrNotDone) {
			t.Errorf("a renewal was not sent: %v", err)
		}
	})
}
