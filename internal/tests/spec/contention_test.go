package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// Goroutines of two processes compete for one name. Real time reaches interleavings that fake time skips, such as a
// hand-off to a contender that is about to send its request.
func TestExclusionAndProgressInRealTime(t *testing.T) {
	const rounds = 4000
	var in, most, writers atomic.Int32
	count := 0 // written under exclusive locks only: the race detector watches
	for name, f := range map[string]func(*testing.T, *pawl.Client, int) (pawl.Locker, func()){
		"mutex": func(t *testing.T, c *pawl.Client, i int) (pawl.Locker, func()) {
			return c.Mutex("x"), func() { count++ }
		},
		"fair": func(t *testing.T, c *pawl.Client, i int) (pawl.Locker, func()) {
			return c.FairMutex("x"), func() { count++ }
		},
		"permit": func(t *testing.T, c *pawl.Client, i int) (pawl.Locker, func()) {
			return c.Semaphore("x", 1), func() { count++ }
		},
		"permits": func(t *testing.T, c *pawl.Client, i int) (pawl.Locker, func()) {
			n := int32(1 + i%2)
			return c.Semaphore("x", 3).Weight(int(n)), func() {
				if m := in.Add(n); m > most.Load() {
					most.Store(m)
				}
				in.Add(-n)
			}
		},
		"readers and writers": func(t *testing.T, c *pawl.Client, i int) (pawl.Locker, func()) {
			if i%4 == 0 {
				return c.RWMutex("x"), func() {
					writers.Add(1)
					count++
					writers.Add(-1)
				}
			}
			return c.RWMutex("x").RLocker(), func() {
				_ = count
				if writers.Load() != 0 {
					t.Error("VIOLATION: a writer beside a reader")
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			store := memlock.New()
			clients := []*pawl.Client{pawl.New(store.Share()), pawl.New(store.Share())}
			var wg sync.WaitGroup
			for g := range 6 {
				c := clients[g/4] // 4 and 2
				wg.Go(func() {
					for i := range rounds / 6 {
						k, work := f(t, c, g+i)
						ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
						l, err := k.Lock(ctx)
						stop()
						if err != nil {
							t.Errorf("round %d: %v", i, err)
							return
						}
						work()
						if err := l.Unlock(); err != nil {
							t.Errorf("round %d: %v", i, err)
							return
						}
					}
				})
			}
			wg.Wait()
			if most.Load() > 3 {
				t.Errorf("VIOLATION: %d of 3 permits at once", most.Load())
			}
			for _, c := range clients {
				if err := c.Close(); err != nil {
					t.Error(err)
				}
			}
			r, err := store.Inspect(t.Context(), "x")
			if err != nil || len(r.Holds)+r.Waiters != 0 {
				t.Errorf("left: %+v, %v", r, err)
			}
		})
	}
}

// It runs in real time. In the end, nothing is left in the backend.
func TestExclusionUnderRandomFailures(t *testing.T) {
	random := testkit.NewRandom(1)
	d := memlock.New()
	flip := func(context.Context) error {
		switch random.IntN(20) {
		case 0:
			return io.ErrUnexpectedEOF
		case 1:
			return fmt.Errorf("%w", driver.ErrNotDone)
		}
		return nil
	}
	var in [4]atomic.Int32
	var wg sync.WaitGroup
	var cs []*pawl.Client
	var lost, got atomic.Int64
	for range 3 {
		c := faultyClient(&faultyBackend{backend: d.Share(), try: flip, after: func(c context.Context) error {
			if err := flip(c); err == io.ErrUnexpectedEOF {
				return err
			}
			return nil
		}, leave: flip}).With(pawl.Options{TTL: 3 * time.Second})
		cs = append(cs, c)
		for g := range 60 {
			wg.Go(func() {
				for i := range 60 {
					n := (g + i) % 4
					ctx, stop := context.WithTimeout(context.Background(), time.Duration(random.IntN(40))*time.Millisecond)
					var l *pawl.Lease
					var err error
					m := c.Mutex(fmt.Sprint(n))
					if i%5 == 0 {
						l, err = m.TryLock(ctx)
					} else {
						l, err = m.Lock(ctx)
					}
					stop()
					if err != nil {
						if errors.Is(err, pawl.ErrLost) {
							t.Error(err)
						}
						continue
					}
					got.Add(1)
					if in[n].Add(1) != 1 && l.Err() == nil {
						t.Error("VIOLATION: two at once")
					}
					in[n].Add(-1)
					if err := l.Unlock(); err != nil {
						lost.Add(1)
					}
				}
			})
		}
	}
	wg.Wait()
	for _, c := range cs {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
	for n := range 4 {
		r, _ := d.Inspect(context.Background(), fmt.Sprint(n))
		if len(r.Holds) > 0 || r.Waiters > 0 {
			t.Errorf("%d: %+v", n, r)
		}
	}
	t.Log("got", got.Load(), "unlocks with an error", lost.Load())
}
