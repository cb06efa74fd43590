package goredis_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

var (
	stressFor = flag.Duration("stress", 0,
		"for how long TestStress has the server fail again and again, under each client; 0: each fault once")
	stressSeed = flag.Uint64("seed", 1, "of TestStress's faults")
)

// ways are those to get a driver for the server at an address.
var ways = map[string]func(t *testing.T, addr string, o *redislock.Options) *redislock.Driver{
	"Open": func(t *testing.T, addr string, o *redislock.Options) *redislock.Driver {
		d, err := redislock.Open(t.Context(), "redis://"+addr, o)
		if err != nil {
			t.Fatal(err)
		}
		return d
	},
	"rueidis": func(t *testing.T, addr string, o *redislock.Options) *redislock.Driver {
		c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return redislock.New(c, o)
	},
	"go-redis": func(t *testing.T, addr string, o *redislock.Options) *redislock.Driver {
		c := redis.NewClient(&redis.Options{Addr: addr, MinIdleConns: 10, Dialer: dialWithTime})
		t.Cleanup(func() { c.Close() })
		return over(t, c, o)
	},
}

// dialWithTime adds to the text of an error when the dial began, in microseconds.
func dialWithTime(ctx context.Context, network, addr string) (net.Conn, error) {
	began := time.Now()
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if op, ok := errors.AsType[*net.OpError](err); ok {
		op.Err = fmt.Errorf("%w (dialed at %d)", op.Err, began.UnixMicro())
	}
	return conn, err
}

// stressWork yields the durations of the holds.
var stressWork = testkit.NewRandom(1)

var dialedAt = regexp.MustCompile(`\(dialed at (\d+)\)`)

// firstCall is TryLock. After PoolSize failed dials, go-redis returns the last error without dialing, until a dial of
// its own succeeds; it makes one every second. Only an error of a dial from before the fault's end is passed over.
func (c *stress) firstCall(locks *pawl.Client, name string) (l *pawl.Lease, err error) {
	testkit.Eventually(c.t, "go-redis dials again", func() bool {
		l, err = locks.Mutex(name).TryLock(c.t.Context())
		m := dialedAt.FindStringSubmatch(fmt.Sprint(err))
		if m == nil {
			return true
		}
		at, _ := strconv.ParseInt(m[1], 10, 64)
		return at >= c.fault.Load()
	})
	return l, err
}

// A server is killed, restarted, stopped, flushed and left alone until it closes what is idle, under a hundred holders
// and a hundred who wait for them.
func TestStress(t *testing.T) {
	t.Parallel()
	for name, open := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t, "--timeout", "3", "--appendonly", "yes", "--appendfsync", "always")
			c := &stress{t: t, s: s}
			for range 2 {
				locks := pawl.New(open(t, s.Addr, nil))
				t.Cleanup(func() { locks.Close() })
				c.clients = append(c.clients, locks)
			}
			c.run()
		})
	}
}

// stress is two clients that both want each of a hundred names all the time.
type stress struct {
	t       *testing.T
	s       *redistest.Server
	clients []*pawl.Client
	names   [100]stressName

	rest    sync.RWMutex // locked while nobody is to do anything
	flushed atomic.Int64 // tokens below are of holds that the server was made to forget
	fault   atomic.Int64 // when the last one was over, in microseconds
	turns   atomic.Int64
	worst   atomic.Int64 // wait for a free name, in microseconds
}

type stressName struct {
	mu    sync.Mutex
	lease *pawl.Lease // of who is inside
	token int64       // the highest
	free  int64       // since when, in microseconds; 0: it is not, or that is not known
}

// maxDelay is longer than a machine is busy, and shorter than the 10 s after which a waiter retries by itself.
const maxDelay = 5 * time.Second

func (c *stress) run() {
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(c.t.Context())
	for _, locks := range c.clients {
		for i := range c.names {
			wg.Go(func() {
				for ctx.Err() == nil {
					c.rest.RLock()
					c.turn(locks, i)
					c.rest.RUnlock()
				}
			})
		}
	}
	random := rand.New(rand.NewPCG(*stressSeed, 0))
	faults := []func(){
		func() { c.s.Kill(); time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond); c.s.Restart() },
		func() { c.s.Restart() },
		func() { c.s.Stop(); time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond); c.s.Cont() },
		func() { c.flushed.Store(math.MaxInt64); c.s.Do("FLUSHALL"); c.flushed.Store(time.Now().UnixMicro()) },
		func() { c.rest.Lock(); time.Sleep(4500 * time.Millisecond); c.rest.Unlock() },
	}
	for n, began := 0, time.Now(); n == 0 || time.Since(began) < *stressFor; n++ {
		for _, i := range random.Perm(len(faults)) {
			time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
			faults[i]()
			c.fault.Store(time.Now().UnixMicro())
			for j, locks := range c.clients { // the first call works
				if l, err := c.firstCall(locks, fmt.Sprint("first ", n, i, j)); err != nil {
					c.t.Errorf("TryLock after fault %d: %v, %v after its end", i, err,
						time.Since(time.UnixMicro(c.fault.Load())))
				} else if err := l.Unlock(); err != nil {
					c.t.Errorf("Unlock after fault %d: %v", i, err)
				}
			}
		}
	}
	stop()
	wg.Wait()
	c.t.Logf("%d turns; who waited for a free name had it after %v at most", c.turns.Load(),
		time.Duration(c.worst.Load())*time.Microsecond)
}

// turn locks a name, works, and unlocks it.
func (c *stress) turn(locks *pawl.Client, i int) {
	n, began := &c.names[i], time.Now().UnixMicro()
	l, err := locks.Mutex(fmt.Sprint("stress", i)).Lock(context.Background())
	if err != nil {
		c.t.Errorf("Lock: %v", err)
		return
	}
	forgotten := func(l *pawl.Lease) bool { return l.Token() < c.flushed.Load() }
	n.mu.Lock()
	if l.Token() <= n.token && !forgotten(l) {
		c.t.Errorf("VIOLATION: token %d follows %d", l.Token(), n.token)
	}
	if n.lease != nil && n.lease.Err() == nil && !forgotten(n.lease) && !forgotten(l) {
		c.t.Errorf("VIOLATION: tokens %d and %d trust their leases at once", n.lease.Token(), l.Token())
	}
	if n.free > 0 {
		late := time.Now().UnixMicro() - max(n.free, began, c.fault.Load())
		c.worst.Store(max(c.worst.Load(), late))
		// a flush forgets who waits
		if late > maxDelay.Microseconds() && time.Now().UnixMicro()-c.flushed.Load() > 3*maxDelay.Microseconds() {
			c.t.Errorf("a free name was taken %v late", time.Duration(late)*time.Microsecond)
		}
	}
	n.lease, n.token, n.free = l, max(n.token, l.Token()), 0
	n.mu.Unlock()
	c.turns.Add(1)
	time.Sleep(stressWork.Duration(100 * time.Millisecond))
	n.mu.Lock()
	if n.lease == l {
		n.lease = nil
	}
	n.mu.Unlock()
	err = l.Unlock()
	switch n.mu.Lock(); {
	case err == nil && n.token == l.Token():
		n.free = time.Now().UnixMicro()
	case err != nil && !errors.Is(err, pawl.ErrUnknown) && !forgotten(l):
		c.t.Errorf("Unlock: %v", err)
	}
	n.mu.Unlock()
}
