package backend

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A quorum opens and works with one of three servers down, and takes that one in when it comes.
func TestQuorumWithOneServerDown(t *testing.T) {
	t.Parallel()
	var hosts []string
	var servers []*redistest.Server
	for range 3 {
		s := redistest.Start(t)
		servers = append(servers, s)
		hosts = append(hosts, s.Addr)
	}
	servers[2].Kill()
	const maxTTL = 3 * time.Second
	d, err := Open(t.Context(), "redlock://"+strings.Join(hosts, ",")+"/0?max_ttl="+maxTTL.String(), "app:")
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d).With(pawl.Options{TTL: maxTTL})
	defer locks.Close()
	do := func() {
		t.Helper()
		// a new server does not vote at first
		testkit.Retry(t, testkit.Timeout, "the members vote", func() error {
			return locks.Mutex("orders").Do(t.Context(), func(context.Context) error { return nil })
		})
	}
	do()
	servers[2].Restart()
	time.Sleep(maxTTL + memberBackoff)
	do()
	servers[0].Kill()
	do()
}

// Connecting to a member may take longer than any one request to it.
func TestMemberConnectsAcrossRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember("redis.invalid:6379", func(ctx context.Context) (*redislock.Driver, error) {
			if !task.Sleep(ctx, 2500*time.Millisecond) {
				return nil, ctx.Err()
			}
			return redislock.New(nil, nil), nil
		})
		defer m.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
		defer cancel()
		if _, err := m.get(ctx); !errors.Is(err, driver.ErrNotDone) {
			t.Fatalf("got %v, want ErrNotDone", err)
		}
		time.Sleep(3 * time.Second)
		ctx, cancel = context.WithTimeout(t.Context(), 250*time.Millisecond)
		defer cancel()
		if _, err := m.get(ctx); err != nil {
			t.Fatal(err)
		}
	})
}

func TestMemberCloseEndsConnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := false
		m := newMember("redis.invalid:6379", func(ctx context.Context) (*redislock.Driver, error) {
			<-ctx.Done()
			ended = true
			return nil, ctx.Err()
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		m.get(ctx)
		m.Close()
		if _, err := m.get(t.Context()); !ended || !errors.Is(err, driver.ErrClosed) {
			t.Fatalf("connecting has ended: %v; got %v, want ErrClosed", ended, err)
		}
	})
}
