package redislock_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// commands counts what was sent to the server, the responses to INFO itself left out.
func commands(t testing.TB, info string) map[string]int64 {
	t.Helper()
	out := map[string]int64{}
	for _, line := range strings.Split(info, "\r\n") {
		name, rest, ok := strings.Cut(strings.TrimPrefix(line, "cmdstat_"), ":calls=")
		if !ok {
			continue
		}
		calls, _, _ := strings.Cut(rest, ",")
		n, err := strconv.ParseInt(calls, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		out[name] = n
	}
	delete(out, "info")
	return out
}

// A cycle is two scripts, and nothing else. What is sent again on a slow machine does not count: one round of five must
// be right.
func TestTwoCommandsACycle(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, &redislock.Options{NoMessages: true}) // without heartbeats
	for _, kind := range testkit.AllKinds {
		name := kind.String()
		newContender(t, d, kind, name).get().release() // the first one of a client also says who it is
		var wrong string
		for range 5 {
			before := commands(t, text(t, raw, "INFO", "commandstats"))
			const cycles = 50
			for range cycles {
				newContender(t, d, kind, name).get().release()
			}
			after := commands(t, text(t, raw, "INFO", "commandstats"))
			wrong = ""
			if n := after["evalsha"] - before["evalsha"]; n != 2*cycles {
				wrong = fmt.Sprintf("%d scripts for %d cycles", n, cycles)
			}
			for _, c := range []string{"eval", "get|set", "ping", "subscribe"} {
				if n := after[c] - before[c]; n != 0 {
					wrong += fmt.Sprintf(" %d × %s", n, c)
				}
			}
			if n := after["publish"] - before["publish"]; n > cycles {
				wrong += fmt.Sprintf(" %d messages for %d releases", n, cycles)
			}
			if wrong == "" {
				break
			}
		}
		if wrong != "" {
			t.Errorf("%s: %s", kind, wrong)
		}
	}
}

func TestThousandWaiters(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d, holder := locktest.Open(t, s.URL, nil), locktest.Open(t, s.URL, nil)
	for _, names := range []int{1, 1000} {
		holds := make([]*contender, names)
		for i := range holds {
			holds[i] = newContender(t, holder, driver.Exclusive, fmt.Sprintf("n%d-%d", names, i)).get()
		}
		waiters := make([]*contender, 1000)
		var wg sync.WaitGroup
		for i := range waiters {
			wg.Go(func() {
				w := newContender(t, d, driver.Exclusive, holds[i%names].r.Name)
				if _, err := w.p.Try(context.Background(), 1); err == nil {
					t.Error("VIOLATION: a waiter got in")
				}
				waiters[i] = w
			})
		}
		wg.Wait()
		clients := text(t, raw, "CLIENT", "LIST", "TYPE", "pubsub")
		if n := strings.Count(clients, "\n"); n != 2 {
			t.Errorf("%d names: %d connections listen, 1 for each process should do:\n%s", names, n, clients)
		}
		began, before := time.Now(), commands(t, text(t, raw, "INFO", "commandstats"))
		time.Sleep(500 * time.Millisecond)
		after := commands(t, text(t, raw, "INFO", "commandstats"))
		heartbeats := 2 * int64(1+time.Since(began)/time.Second) // of two processes
		for c, n := range after {
			if n != before[c] && (!strings.Contains("subscribe evalsha type del publish", c) || n-before[c] > heartbeats) {
				t.Errorf("%d names: while all wait, %d × %s were sent", names, n-before[c], c)
			}
		}
		for _, h := range holds {
			h.release()
		}
		if names > 1 {
			for _, w := range waiters {
				w.notified()
			}
		}
		for _, w := range waiters {
			w.leave()
		}
		for _, h := range holds {
			newContender(t, holder, driver.Exclusive, h.r.Name).get().release()
		}
	}
}

func TestRenewalsAreBatched(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	// A subscription checks all holds when it becomes live, and those scripts would be counted too.
	d := locktest.Open(t, s.URL, &redislock.Options{NoMessages: true})
	const n = 1000
	holds := make([]driver.Hold, n)
	var wg sync.WaitGroup
	for i := range holds {
		wg.Go(func() {
			kind := testkit.AllKinds[i%len(testkit.AllKinds)]
			holds[i] = newContender(t, d, kind, fmt.Sprintf("held %d", i)).get().r.Hold
		})
	}
	wg.Wait()
	if err := d.Renew(t.Context(), holds[:1])[0]; err != nil { // so that the server knows the script
		t.Fatal(err)
	}
	do(t, raw, "DEL", "pawl:{held 0}", "pawl:{held 500}", "pawl:{held 999}")
	before := commands(t, text(t, raw, "INFO", "commandstats"))
	errs := d.Renew(t.Context(), holds)
	after := commands(t, text(t, raw, "INFO", "commandstats"))
	for i, err := range errs {
		gone := i == 0 || i == 500 || i == 999
		if gone != (err == driver.ErrNotHeld) || !gone && err != nil {
			t.Errorf("hold %d (%s): %v", i, holds[i].Kind, err)
		}
	}
	if calls := after["evalsha"] - before["evalsha"]; calls < 1 || calls > n/100 {
		t.Errorf("%d scripts for %d holds", calls, n)
	}
}

// A list looks at many names in one request: one after another would take minutes on a server with high latency.
func TestListsManyNamesAtOnce(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	const n = 500
	for i := range n {
		newContender(t, d, driver.Exclusive, fmt.Sprintf("held %d", i)).get()
	}
	requests := func() (n int) {
		_, rest, _ := strings.Cut(text(t, raw, "INFO", "stats"), "total_reads_processed:")
		fmt.Sscan(rest, &n)
		return n
	}
	before, found := requests(), 0
	for _, err := range d.List(t.Context(), "") {
		if found++; err != nil {
			t.Fatal(err)
		}
	}
	if took := requests() - before; found != n || took < 1 || took > n/2 {
		t.Errorf("%d names were found with %d requests", found, took)
	}
}

// Many contenders of several processes on one key: exclusion, and tokens that rise in the order of the holds.
func TestHotKey(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Leader} {
		var ds []*redislock.Driver
		for range 4 {
			ds = append(ds, locktest.Open(t, s.URL, nil))
		}
		var mu sync.Mutex
		var last int64
		var wg sync.WaitGroup
		const each, rounds = 4, 10
		for i := range each * len(ds) {
			wg.Go(func() {
				for range rounds {
					a := newContender(t, ds[i%len(ds)], kind, "hot "+kind.String()).acquireEventually()
					if !mu.TryLock() {
						t.Error("VIOLATION: two holders at once")
						return
					}
					if a.grant.Token <= last {
						t.Errorf("VIOLATION: token %d follows %d", a.grant.Token, last)
					}
					last = a.grant.Token
					mu.Unlock()
					a.release()
				}
			})
		}
		wg.Wait()
	}
}

func TestWatch(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	d1, d2 := locktest.Open(t, s.URL, nil), locktest.Open(t, s.URL, nil)
	ctx, cancel := context.WithCancel(t.Context())
	ch, err := d2.Watch(ctx, "orders")
	if err != nil {
		t.Fatal(err)
	}
	newContender(t, d1, driver.Leader, "orders").get().release()
	select {
	case _, ok := <-ch:
		if !ok {
			t.Error("the watch ended")
		}
	case <-time.After(10 * time.Second):
		t.Error("a change was not notified")
	}
	cancel()
	for end := time.After(10 * time.Second); ; {
		select {
		case _, ok := <-ch:
			if !ok {
				return
			}
		case <-end:
			t.Fatal("the watch goes on after its context")
		}
	}
}
