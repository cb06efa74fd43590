package pawl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// dice are random numbers for many goroutines.
type dice struct {
	mu sync.Mutex
	r  *rand.Rand
}

func (d *dice) n(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.r.IntN(n)
}

func (d *dice) ms(n int) time.Duration { return time.Duration(d.n(n)) * time.Millisecond }

// flaky lets so many requests in a hundred go wrong, in all ways that there are.
type flaky struct {
	*dice
	percent int
}

func (f flaky) pass(ctx context.Context, c testkit.Call) error {
	if c.Method == "Renew" {
		return c.Send(ctx)
	}
	time.Sleep(f.ms(3)) // there and back
	if f.n(100) >= f.percent {
		return c.Send(ctx)
	}
	switch f.n(5) {
	case 0: // it does not arrive
		return io.EOF
	case 1: // its response is lost
		c.Send(ctx)
		return io.EOF
	case 2: // it was surely not sent
		return driver.ErrNotDone
	case 3: // there is no response
		c.Send(ctx)
		<-ctx.Done()
	case 4: // it comes late
		time.Sleep(f.ms(500))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return c.Send(ctx)
}

// count compares what the queues count with what there is.
func (c *core) count(t *testing.T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	holds, permits := map[*localQueue]int32{}, map[*localQueue]int{}
	for _, g := range c.timers.holds {
		holds[g.queue]++
		permits[g.queue] += g.Permits
	}
	for k, lq := range c.queues {
		var requests int32
		for _, q := range []*waitList{&lq.locks, &lq.tries, &lq.ordered} {
			for w := q.head; w != nil; w = w.next {
				if w.state == requesting {
					requests++
					permits[lq] += w.target.permits
				}
				if w.state == finished {
					t.Errorf("%v: a finished waiter is still queued", k)
				}
			}
		}
		leaving := lq.holds - holds[lq] // they count too
		if requests != lq.window.inFlight || leaving < 0 || permits[lq] > lq.permits || leaving == 0 &&
			permits[lq] != lq.permits {
			t.Errorf("%v: %d requests, %d holds, %d permits, but it counts %d, %d, %d",
				k, requests, holds[lq], permits[lq], lq.window.inFlight, lq.holds, lq.permits)
		}
		if lq.contender == nil && lq.exclusive == nil && lq.locks.firstQueued() != nil {
			t.Errorf("%v: somebody waits with nobody ahead", k)
		}
	}
	if holds[nil] > 0 {
		t.Errorf("%d live holds are in no queue", holds[nil])
	}
}

// empty wants that c keeps nothing of the past.
func (c *core) empty(t *testing.T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if holds := len(c.timers.holds) + len(c.unreleased); len(c.queues)+holds > 0 {
		t.Errorf("%d queues and %d holds are left", len(c.queues), holds)
	}
	q := &c.cleanups
	if n := len(q.byID) + len(q.byName) + q.inDoubt.Len() + q.recent.Len() + q.overdue.Len() + q.workers; n > 0 {
		t.Errorf("the cleanup queue is not empty: %v", q.byID)
	}
}

var countedNames = []string{"m0", "m1", "r0", "r1", "s0", "s1"}

// anyLock is a random lock of c.
func (d *dice) anyLock(c *Client) Locker {
	if d.n(3) == 0 {
		c = c.With([]Options{{Note: "other"}, {MaxHold: 50 * time.Millisecond}, {Span: 1}}[d.n(3)])
	}
	name := countedNames[d.n(len(countedNames))]
	switch name[0] {
	case 's':
		return c.Semaphore(name, 3+d.n(2)).Weight(1 + d.n(3))
	case 'r':
		return []Locker{c.RWMutex(name), c.RWMutex(name).RLocker()}[d.n(2)]
	}
	return []Locker{c.Mutex(name), c.FairMutex(name)}[d.n(2)]
}

// use locks and unlocks something, in one of the ways in which people do that. A healthy backend keeps nobody waiting
// for longer than all others need, which is far less than the time after which a lost wake-up is made good.
func (d *dice) use(t *testing.T, c *Client, healthy bool) {
	limit := time.Minute
	if d.n(2) == 0 {
		limit = d.ms(200)
	}
	ctx, stop := context.WithTimeout(t.Context(), limit)
	defer stop()
	lock := d.anyLock(c).Lock
	if d.n(4) == 0 {
		lock = d.anyLock(c).TryLock
	}
	begin := time.Now()
	l, err := lock(ctx)
	if took := time.Since(begin); healthy && took > 5*time.Second {
		t.Errorf("it took %v: %v", took, err)
	}
	if errors.Is(err, ErrLost) {
		t.Error(err)
	}
	if err == nil {
		time.Sleep(d.ms(20))
		l.Unlock()
	}
}

// Whatever happens, the client's counts are right, nobody is forgotten, and when all is over neither the client nor the
// backend has anything left.
func TestCounts(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &dice{r: rand.New(rand.NewPCG(seed, 0))}
				backend := memlock.New()
				percent := int(seed % 4 * 10)
				o := Options{TTL: 2 * time.Second, Logger: slog.New(slog.DiscardHandler),
					Linger: time.Duration(seed%3) * 30 * time.Millisecond}
				if percent == 0 {
					o.TTL = time.Minute
				}
				var clients []*Client
				for range 2 {
					clients = append(clients, New(testkit.WithFault(backend.Share(), flaky{d, percent}.pass)).With(o))
				}
				var users sync.WaitGroup
				for k := range 40 {
					users.Go(func() {
						for n := 0; n < 15 && !t.Failed(); n++ {
							d.use(t, clients[k%2], percent == 0)
						}
					})
				}
				if seed%5 == 0 {
					users.Go(func() { time.Sleep(d.ms(1000)); clients[0].Close() })
				}
				over := make(chan struct{})
				go func() { users.Wait(); close(over) }()
				for running := true; running; {
					select {
					case <-over:
						running = false
					case <-time.After(7 * time.Millisecond):
					}
					clients[0].count(t)
					clients[1].count(t)
				}
				time.Sleep(2 * time.Minute)
				for _, c := range clients {
					c.empty(t)
					c.Close()
				}
				for _, name := range countedNames {
					if r, _ := backend.Inspect(t.Context(), name); len(r.Holds) > 0 || r.Waiters > 0 {
						t.Errorf("left in the store: %+v", r)
					}
				}
			})
		})
	}
}
