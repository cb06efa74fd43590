package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Each fair waiter has its own position in the backend, so a long queue reaches limits that a Mutex never does.
func TestLongFairQueueIsServed(t *testing.T) {
	for _, kind := range []string{"redis", "postgres", "mariadb", "etcd", "zk"} {
		t.Run(kind, func(t *testing.T) {
			s := &testkit.Standalone{}
			defer s.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			b := mustLaunch(t, s, kind)[0]
			b.awaitReady(ctx, func(string) {})
			d, err := bench.OpenStore(ctx, b.url)
			if err != nil {
				t.Fatal(err)
			}
			locks := pawl.New(d)
			defer locks.Close()
			serveFairQueue(ctx, t, locks, 300)
		})
	}
}

// serveFairQueue lets n waiters join the queue of a held fair mutex, and then acquire and release it.
func serveFairQueue(ctx context.Context, t *testing.T, locks *pawl.Client, n int) {
	name := newName()
	m := locks.FairMutex(name)
	first, err := m.Lock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var lastToken atomic.Int64
	lastToken.Store(first.Token())
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			l, err := m.Lock(ctx)
			if err != nil {
				t.Error(err)
				return
			}
			if previous := lastToken.Swap(l.Token()); previous >= l.Token() {
				t.Errorf("VIOLATION: token %d follows %d", l.Token(), previous)
			}
			if err := l.Unlock(); err != nil {
				t.Error(err)
			}
		})
	}
	for info := (pawl.Info{}); err == nil && info.Waiters < n && !t.Failed(); {
		time.Sleep(200 * time.Millisecond)
		info, err = locks.Inspect(ctx, name)
	}
	if err := errors.Join(err, first.Unlock()); err != nil {
		t.Error(err)
	}
	wg.Wait()
}
