package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/loadtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// Each call of the driver is one request here, so this test counts the retries of the client alone.
func TestLoadLevelsOff(t *testing.T) {
	loadtest.Run(t, loadtest.Harness{Start: modelledBackend, Bubble: synctest.Test, Requests: 14})
}

func modelledBackend(t *testing.T, m *loadtest.Model, _ loadtest.Fault) loadtest.Backend {
	backend := memlock.New()
	var failure atomic.Pointer[error]
	failWith := func(err error) func() (end func()) {
		return func() func() {
			failure.Store(&err)
			return func() { failure.Store(nil) }
		}
	}
	send := func(ctx context.Context, call testkit.Call) error {
		select {
		case <-time.After(time.Until(m.Request())):
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := failure.Load(); err != nil {
			return *err
		}
		return call.Send(ctx)
	}
	return loadtest.Backend{
		Open:       func() loadtest.Client { return loadtest.Pawl(t, testkit.WithFault(backend.Share(), send)) },
		Disconnect: failWith(errors.New("the connection was closed")),
		Refuse:     failWith(driver.ErrNotDone),
	}
}

// shards is a backend whose requests take 50 ms. While a shard is down, the acquisitions of its names are applied without
// a response, and their cleanups fail. A name's shard is its first letter.
type shards struct {
	backend *memlock.Driver
	down    sync.Map
	failed  atomic.Int64 // requests
}

func (s *shards) send(ctx context.Context, call testkit.Call) error {
	time.Sleep(50 * time.Millisecond)
	if _, down := s.down.Load(call.Request.Name[:1]); !down {
		return call.Send(ctx)
	}
	if call.Method == "Try" {
		call.Send(ctx)
	}
	s.failed.Add(1)
	return io.EOF
}

// leftBehind counts the names that begin with prefix and are held.
func (s *shards) leftBehind(prefix string) (n int) {
	for range s.backend.List(context.Background(), prefix) {
		n++
	}
	return n
}

// withBacklog returns a client that has a thousand overdue cleanups for shard "a", which is down.
func withBacklog(t *testing.T) (*pawl.Client, *shards) {
	s := &shards{backend: memlock.New()}
	s.down.Store("a", true)
	locks := pawl.New(testkit.WithFault(s.backend, s.send)).With(pawl.Options{TTL: time.Hour})
	t.Cleanup(func() { locks.Close() })
	task.Each(make([]int, 1000), 1000, func(i, _ int) { locks.Mutex(fmt.Sprint("a", i)).TryLock(t.Context()) })
	time.Sleep(10 * time.Second)
	if n := s.leftBehind("a"); n != 1000 {
		t.Fatalf("%d names await a cleanup, want 1000", n)
	}
	return locks, s
}

func TestBacklogOfCleanupsIsRetriedSlowlyAndClearedQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := withBacklog(t)
		s.failed.Store(0)
		time.Sleep(time.Minute)
		if n := s.failed.Load(); n > 10*60 {
			t.Errorf("%d requests in a minute, want at most 10 a second", n)
		}
		s.down.Clear()
		time.Sleep(4 * time.Second)
		if n := s.leftBehind("a"); n > 0 {
			t.Errorf("%d names are still blocked 4 s after the outage", n)
		}
	})
}

// Each name has a random backoff of its own. After the longer failure, most of them end when the cleanup is over 2 s old.
func TestBacklogOfOneShardDelaysNoCleanupAfterAShortFailureOfAnother(t *testing.T) {
	const names = 50
	for _, failure := range []time.Duration{800 * time.Millisecond, 1900 * time.Millisecond} {
		t.Run(failure.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks, s := withBacklog(t)
				s.down.Store("b", true)
				time.AfterFunc(failure, func() { s.down.Delete("b") })

				task.Each(make([]int, names), names, func(i, _ int) { locks.Mutex(fmt.Sprint("b", i)).TryLock(t.Context()) })
				if n := s.leftBehind("b"); n != names {
					t.Fatalf("%d names await a cleanup, want %d", n, names)
				}

				time.Sleep(3 * time.Second)
				if n := s.leftBehind("b"); n > 0 {
					t.Errorf("%d names are still blocked", n)
				}
			})
		})
	}
}
