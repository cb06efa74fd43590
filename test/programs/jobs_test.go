package programs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// dailyFrom is a plan with a tick each day, one of which is its value.
type dailyFrom time.Time

func (p dailyFrom) Next(t time.Time) time.Time {
	const day = 24 * time.Hour
	offset := time.Time(p).Sub(time.Time(p).Truncate(day))
	return t.Add(-offset).Truncate(day).Add(day + offset)
}

var errNoPaper = errors.New("no paper")

// eachJobBackend runs test on Redis and on PostgreSQL, with the client of an operator.
func eachJobBackend(t *testing.T, test func(*billing)) {
	for _, x := range backends {
		if x.name != "redis" && x.name != "postgres" {
			continue
		}
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			b := &billing{T: t, backend: x.start(t)}
			var err error
			b.operator, err = open(b.backend.url, nil, pawl.Options{TTL: longTTL})
			b.must(err)
			defer b.operator.Close()
			test(b)
		})
	}
}

// wantInvoices checks that each tenant has one invoice for a tick.
func (b *billing) wantInvoices(tick time.Time) {
	b.Helper()
	var written [tenants]int
	for _, l := range all(b.processes) {
		if l.is("invoice") && l.number(2) == tick.Unix() {
			written[l.number(1)]++
		}
	}
	for tenant, n := range written {
		if n != 1 {
			b.Errorf("%sthe tenant %d has %d invoices", testkit.ViolationIf(n > 1), tenant, n)
		}
	}
}

// The requests are spread over more than one poll, so the slowest has waited for all of it.
func TestRerunOfAnOlderTickStartsWithinSeconds(t *testing.T) {
	eachJobBackend(t, func(b *billing) {
		older := time.Now().Truncate(billingPeriod).Add(-billingPeriod)
		for tenant := range tenants {
			job := b.operator.Schedule(fmt.Sprint("invoice:", tenant), billingPeriod)
			if err := job.RunTick(b.Context(), older, 0, func(context.Context) error { return errNoPaper }); err != errNoPaper {
				b.Fatal(err)
			}
		}
		b.processes = b.backend.processes(b.T, 3, "invoices")
		b.await(tenants, "have succeeded", hasSucceeded)
		time.Sleep(25 * time.Second) // The nodes have made their polls after the latest tick.

		var requested [tenants]time.Time
		for tenant := range tenants {
			requested[tenant] = time.Now()
			b.must(b.operator.RerunJob(b.Context(), fmt.Sprint("invoice:", tenant), older, 1))
			time.Sleep(60 * time.Millisecond)
		}
		b.await(0, "have a tick to rerun", func(j pawl.Job) bool { return len(j.RerunnableTicks()) > 0 || isRunning(j) })
		b.wantInvoices(older)

		var longest time.Duration
		for _, l := range all(b.processes) {
			if l.is("invoice") && l.number(2) == older.Unix() {
				longest = max(longest, l.at.Sub(requested[l.number(1)]))
			}
		}
		b.Log("the longest wait:", longest)
		if longest > 15*time.Second {
			b.Errorf("a rerun has waited for %v", longest)
		}
	})
}

func TestRunsThatEndInAnOutageAreNotRepeated(t *testing.T) {
	eachJobBackend(t, func(b *billing) {
		b.processes = b.backend.processes(b.T, 3, "invoices", "slow", "default TTL")
		b.await(fastTenants, "have succeeded", hasSucceeded)
		b.await(tenants-fastTenants, "are running", isRunning)

		b.backend.kill()
		for _, p := range b.processes {
			p.tell("proceed")
		}
		time.Sleep(40 * time.Second)
		b.backend.restart()

		b.await(tenants, "have succeeded", hasSucceeded)
		time.Sleep(25 * time.Second) // Every waiter has had its chance.
		b.wantInvoices(time.Now().Truncate(billingPeriod))
	})
}

// burstNode is a client over go-redis with a thousand daily jobs, one that is due every 10 s, and a caller of TryDo.
type burstNode struct {
	locks    *pawl.Client
	failures atomic.Int64 // of TryDo

	mu       sync.Mutex
	frequent []time.Time // the ticks that have run
}

const burstJobs = 1000

// start runs the node until the test ends. job is the function of the daily jobs.
func (n *burstNode) start(t *testing.T, addr, name string, plan pawl.Plan, job func(ctx context.Context, i int) error) {
	client := redis.NewClient(&redis.Options{Addr: addr, PoolSize: 20}) // its default on two cores
	n.locks = pawl.New(goredis.New(client, nil)).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	var running sync.WaitGroup
	t.Cleanup(func() {
		running.Wait()
		n.locks.Close()
		client.Close()
	})

	ctx := t.Context()
	for i := range burstJobs {
		running.Go(func() {
			n.locks.ScheduleOn(fmt.Sprint("job:", i), plan).Run(ctx, func(ctx context.Context) error { return job(ctx, i) })
		})
	}
	running.Go(func() {
		n.locks.Schedule("frequent:"+name, 10*time.Second).Run(ctx, func(ctx context.Context) error {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.frequent = append(n.frequent, pawl.Tick(ctx))
			return nil
		})
	})
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			if err := n.locks.Mutex("free:"+name).TryDo(ctx, func(context.Context) error { return nil }); err != nil && ctx.Err() == nil {
				n.failures.Add(1)
			}
		}
	})
}

func (n *burstNode) check(t *testing.T) {
	if failures := n.failures.Load(); failures > 0 {
		t.Errorf("TryDo has failed %d times", failures)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for tick := n.frequent[0]; time.Since(tick) > 10*time.Second; tick = tick.Add(10 * time.Second) {
		if !slices.ContainsFunc(n.frequent, tick.Equal) {
			t.Errorf("the frequent job has missed the tick %v", tick)
		}
	}
}

// A thousand ticks are due together and fail, and are then all rerun. The round trip is 100 ms.
func TestBurstOfJobsLeavesOtherLocksServed(t *testing.T) {
	server := redistest.Start(t)
	proxy := testkit.StartProxy(t, server.Addr)
	operator, err := open(server.URL, nil, pawl.Options{TTL: longTTL})
	if err != nil {
		t.Fatal(err)
	}
	defer operator.Close()

	tick := time.Now().Add(30 * time.Second).Truncate(time.Second)
	var runs [burstJobs]atomic.Int32
	var total atomic.Int32
	var nodes [2]burstNode
	for i := range nodes {
		nodes[i].start(t, proxy.Addr, fmt.Sprint(i), dailyFrom(tick), func(_ context.Context, job int) error {
			defer total.Add(1)
			if runs[job].Add(1) == 1 {
				return errNoPaper
			}
			return nil
		})
	}
	await := func(n int32, what string) {
		begin := time.Now()
		for ; total.Load() < n; time.Sleep(100 * time.Millisecond) {
			if time.Since(begin) > 2*longTimeout {
				t.Fatalf("%s: %d of %d runs", what, total.Load(), n)
			}
		}
		t.Logf("%s took %v", what, time.Since(begin))
		time.Sleep(5 * time.Second) // The last run stores its outcome.
	}

	time.Sleep(time.Until(tick.Add(-time.Second)))
	proxy.Delay(50 * time.Millisecond)
	await(burstJobs, "the ticks")
	for i := range burstJobs {
		if err := operator.RerunJob(t.Context(), fmt.Sprint("job:", i), tick, 1); err != nil {
			t.Fatal(err)
		}
	}
	await(2*burstJobs, "the reruns")

	for i := range runs {
		if n := runs[i].Load(); n != 2 {
			t.Errorf("%sjob %d has run %d times", testkit.ViolationIf(n > 2), i, n)
		}
	}
	for i := range nodes {
		nodes[i].check(t)
	}
}

// The user's ACL names the keys of its jobs, until it follows the page on upgrading.
func TestRerunsOfAUserWhoseACLListsItsJobs(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do("ACL", "SETUSER", "app", "on", ">sesame", "+@all", "&pawl:*", "~pawl:*invoice*", "~pawl:[^{]*")
	server.Do("SET", "orders:1", "the application's data")
	b := &billing{T: t, backend: &backend{url: "redis://app:sesame@" + server.Addr}}
	latest := time.Now().Truncate(billingPeriod)
	older := latest.Add(-billingPeriod)

	rerunWithin := func(tick time.Time, limit time.Duration) {
		locks, err := open(b.backend.url, nil, pawl.Options{})
		b.must(err)
		defer locks.Close()
		job := locks.Schedule("invoice", billingPeriod)
		job.RunTick(t.Context(), tick, 0, func(context.Context) error { return errNoPaper })

		ctx, stop := context.WithTimeout(t.Context(), limit+2*time.Second)
		defer stop()
		time.AfterFunc(2*time.Second, func() {
			if err := locks.RerunJob(t.Context(), "invoice", tick, 1); err != nil {
				t.Error(err)
			}
		})
		ran := false
		job.Run(ctx, func(context.Context) error {
			ran = true
			stop()
			return nil
		})
		if !ran {
			t.Fatalf("the tick %v was not rerun within %v", tick, limit)
		}
	}

	rerunWithin(latest, 30*time.Second)
	if server.Do("TYPE", "pawl:{@job-changes}") != "none" {
		t.Fatal("the ACL covers the entry")
	}

	page, err := os.ReadFile("../../docs/operations/upgrading.md")
	b.must(err)
	server.Do("ACL", "SETUSER", "app", regexp.MustCompile("~pawl:[^`]*@job-changes[^`]*").FindString(string(page)))
	rerunWithin(older, 15*time.Second)
	if server.Do("TYPE", "pawl:{@job-changes}") == "none" || server.Do("TYPE", "orders:1") != "string" {
		t.Error("the entry or the application's data is missing")
	}
}
