package slow_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

const ms = time.Millisecond

type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

func TestMain(m *testing.M) {
	redis.SetLogger(silent{})
	slog.SetDefault(slog.New(slog.DiscardHandler))
	m.Run()
}

func must(t testing.TB, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func locksOf(t testing.TB, d driver.Driver) *pawl.Client {
	locks := pawl.New(d)
	t.Cleanup(func() { locks.Close() })
	return locks
}

func redisClient(t testing.TB, o redis.Options) *redis.Client {
	c := redis.NewClient(&o)
	t.Cleanup(func() { c.Close() })
	return c
}

func nothing(context.Context) error { return nil }

// tally counts the results of calls.
type tally struct {
	calls, served int
	lastErr       error
}

func (r *tally) add(err error) {
	r.calls++
	if err != nil {
		r.lastErr = err
		return
	}
	r.served++
}

func (r tally) String() string {
	return fmt.Sprintf("%d of %d served; last error: %v", r.served, r.calls, r.lastErr)
}

// arrive starts calls at random instants, at an average rate per second. It counts those that start between from and to.
func arrive(rate int, from, to time.Duration, call func(n int) error) (r tally) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	random, began := rand.New(rand.NewPCG(1, 2)), time.Now()
	for n, at := 0, time.Duration(0); at < to; n++ {
		time.Sleep(time.Until(began.Add(at)))
		counts := at >= from
		wg.Go(func() {
			err := call(n)
			mu.Lock()
			defer mu.Unlock()
			if counts {
				r.add(err)
			}
		})
		at += time.Duration(random.ExpFloat64() * float64(time.Second) / float64(rate))
	}
	wg.Wait()
	return r
}
