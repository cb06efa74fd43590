package metrics_test

import (
	"context"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
)

const (
	lost         = "PawlLockLost"
	waiterStuck  = "PawlWaiterStuck"
	blocked      = "PawlLockBlocked"
	runsLong     = "PawlJobRunsLong"
	unavailable  = "PawlBackendUnavailable"
	renewalsFail = "PawlRenewalsFail"
	unknown      = "PawlOutcomeUnknown"
	lateWrite    = "PawlLateWriteRefused"
	notice       = "PawlNotice"
	down         = "PawlBackendDown"
	stuck        = "PawlLockStuck"
	failing      = "PawlJobFailing"
	overdue      = "PawlJobOverdue"
	paused       = "PawlJobPaused"
	unread       = "PawlJobsUnread"
)

// Operators route and silence alerts by their labels, so those must not change.
var alertLabels = map[string]struct{ severity, others string }{
	lost:         {"warning", "job, pawl_lock_group, pawl_lock_loss_reason"},
	waiterStuck:  {"warning", "job, pawl_lock_group, pawl_lock_mode"},
	blocked:      {"warning", "job, pawl_lock_group, pawl_lock_mode"},
	runsLong:     {"warning", "job, pawl_lock_group"},
	unavailable:  {"critical", "job"},
	renewalsFail: {"warning", "job"},
	unknown:      {"info", "job, pawl_lock_request"},
	lateWrite:    {"info", "job, pawl_lock_group"},
	notice:       {"info", "job, pawl_lock_group, pawl_lock_notice"},
	down:         {"critical", "store"},
	stuck:        {"warning", "store"},
	failing:      {"warning", "store, name"},
	overdue:      {"warning", "store, name"},
	paused:       {"info", "store, name"},
	unread:       {"warning", "store"},
}

const (
	second = time.Second
	minute = time.Minute
)

func silent(name string, lasts time.Duration, start func(*fleet)) alertCase {
	return alerting(name, lasts, start)
}

func alerting(name string, lasts time.Duration, start func(*fleet), fires ...firing) alertCase {
	return alertCase{name: name, lasts: lasts, start: start, fires: fires}
}

// alertCases are the particular situations. TestAlertsOfFaults puts every rule through the general ones.
var alertCases = []alertCase{
	// The idle nodes wait for the Once of the tick, so only a run of over an hour could raise an alert.
	silent("a long job with idle replicas", 64*minute, func(f *fleet) {
		for range 3 {
			f.schedule(f.replica(), 2*time.Hour, working(90*minute))
		}
	}),
	silent("a replica starts during a run that outlasts its period", 22*minute, func(f *fleet) {
		f.schedule(f.replica(), 5*minute, working(20*minute))
		f.after(330*second, func() { f.schedule(f.replica(), 5*minute, working(20*minute)) })
	}),
	silent("a deployment interrupts a run", 20*minute, func(f *fleet) {
		old := f.replica()
		ctx, stop := context.WithCancel(f.ctx)
		f.Go(func() { old.Schedule("report", time.Hour).Run(ctx, working(15*minute)) })
		f.after(minute, stop)
		f.after(3*minute, func() { f.schedule(f.replica(), time.Hour, working(15*minute)) })
	}),
	silent("a long job behind a cron wrapper", 10*minute, func(f *fleet) {
		for range 3 {
			job := cronlock.Job{Locks: f.replica(), Name: "report", Plan: cronlock.Every(minute)}
			f.every(minute, func() { job.Do(f.ctx, working(time.Hour)) })
		}
	}),
	{name: "the calls of a long cron job await its outcome", monitoredFrom: 58 * minute, lasts: 64 * minute,
		start: func(f *fleet) {
			tick := time.Now()
			for range 3 {
				job := f.replica().Schedule("report", 2*time.Hour)
				f.every(second, func() { job.RunTick(f.ctx, tick, 20*second, working(90*minute)) })
			}
		}},
	silent("a leader and its candidates", 15*minute, func(f *fleet) {
		for range 3 {
			c := f.replica()
			f.Go(func() { c.Election("leader").Run(f.ctx, "", working(time.Hour)) })
		}
	}),
	silent("callers wait for a long Once", 15*minute, func(f *fleet) { f.once(12 * minute) }),
	silent("callers time out on busy locks that change hands", 10*minute, func(f *fleet) {
		take(f.t, f.ctx, f.replica().Semaphore("pool", 2))
		for range 2 {
			c := f.replica()
			f.every(second, func() { c.Mutex("stock").Do(f.ctx, working(40*second)) })
			f.every(second, func() { c.Semaphore("pool", 2).Do(f.ctx, working(40*second)) })
		}
		c := f.replica()
		f.requests(c, "stock")
		f.tries(c.Mutex("stock"))
		f.tries(c.Semaphore("pool", 2))
	}),
	silent("a minimum hold turns callers away", 6*minute, func(f *fleet) {
		for range 2 {
			f.requests(f.replica().With(pawl.Options{MinHold: time.Hour}), "mail")
		}
	}),
	silent("a rolling deployment closes clients that hold locks", 8*minute, func(f *fleet) {
		serve := func(c *pawl.Client) {
			f.lead(c)
			f.requests(c, "stock")
			take(f.t, f.ctx, c.Semaphore("replicas", 6))
		}
		for n := range time.Duration(3) {
			old := f.startProcess()
			serve(old.client)
			f.after((2+n)*minute, func() {
				serve(f.replica())
				old.client.Close()
				f.sleep(minute)
				f.exit(old)
			})
		}
	}),
	silent("two restarts, three minutes apart", 12*minute, func(f *fleet) { f.restarts(3 * minute) }),
	silent("two restarts, seven minutes apart", 14*minute, func(f *fleet) { f.restarts(7 * minute) }),
	silent("a restart fails the only calls of three replicas", 8*minute, func(f *fleet) {
		for range 3 {
			c := f.replica()
			f.request(c, "stock")
			f.after(2*minute+10*second, func() { f.request(c, "stock") })
			f.after(2*minute+21*second, func() { f.request(c, "stock") })
		}
		f.after(2*minute+9*second, func() { f.outage(15 * second) })
	}),
	silent("one call in 300 fails, and the backend restarts", 14*minute, func(f *fleet) {
		f.failCalls(second/4, time.Hour, func(n int) bool { return n%300 == 0 })
		f.after(10*minute, func() { f.outage(15 * second) })
	}),
	// The restart fails 4 of the 15 calls between two scrapes that are a minute apart.
	silent("one call fails, and the backend restarts between two scrapes", 8*minute, func(f *fleet) {
		stock := f.replica().Mutex("stock")
		f.every(4*second, func() { f.Go(func() { f.try(stock) }) })
		f.after(minute-second, func() { f.outage(4 * second) })
		f.after(5*minute+19*second, func() { f.outage(15 * second) })
	}),
	{name: "a new Prometheus finds old events", monitoredFrom: 3 * minute, lasts: 13 * minute, start: func(f *fleet) {
		for n := range time.Duration(3) {
			p := f.startProcess()
			f.after(n*minute, func() { f.causeEvents(p, "pool") })
		}
	}},

	alerting("3 % of the calls fail at random", 50*minute, func(f *fleet) {
		random := rand.New(rand.NewPCG(1, 2))
		f.failCalls(second, 40*minute, func(int) bool { return random.IntN(100) < 3 })
	}, firing{unavailable, 7 * minute, 47 * minute, minute}),
	alerting("3 % of the calls of a quieter service fail", 50*minute, func(f *fleet) {
		f.failCalls(5*second, 40*minute, func(n int) bool { return n%33 == 0 })
	}, firing{unavailable, 9 * minute, 46 * minute, 3 * minute}),
	alerting("one of three replicas is cut off", 16*minute, func(f *fleet) {
		f.tries(f.replica().Mutex("stock"))
		f.tries(f.replica().Mutex("order"))
		f.failCalls(5*second, 6*minute, func(int) bool { return true })
	}, firing{alert: unavailable, begins: 150 * second, ends: 14 * minute}),
	alerting("two calls fail, at both ends of an outage", 21*minute, func(f *fleet) {
		c := f.replica()
		f.after(minute, func() { f.outage(10 * minute) })
		for _, at := range []time.Duration{minute + second, 11*minute - 3*second, 11*minute + second} {
			f.after(at, func() { f.request(c, "stock") })
		}
	}, firing{alert: down, begins: 2 * minute, ends: 13 * minute},
		firing{alert: unavailable, begins: 11 * minute, ends: 19 * minute}),
	alerting("the first calls of two replicas fail in an outage", 15*minute, func(f *fleet) {
		f.after(minute, func() { f.outage(10 * minute) })
		f.after(2*minute+second, func() { f.request(f.replica(), "stock") })
		f.after(6*minute+second, func() { f.request(f.replica(), "stock") })
	}, firing{alert: down, begins: 2 * minute, ends: 13 * minute},
		firing{alert: unavailable, begins: 6 * minute, ends: 7 * minute}),
	alerting("a replica is replaced between two failed calls", 11*minute, func(f *fleet) {
		old := f.startProcess()
		f.after(second, func() { f.outage(time.Hour) })
		f.after(minute+second, func() { f.request(old.client, "stock") })
		f.after(3*minute+second, func() { f.exit(old) })
		f.after(7*minute+second, func() { f.request(f.replica(), "stock") })
	}, firing{alert: down, begins: minute}, firing{alert: unavailable, begins: 7 * minute, ends: 8 * minute}),
	alerting("a replica restarts between failed calls", 14*minute, func(f *fleet) {
		old := f.startProcess()
		f.after(second, func() { f.outage(time.Hour) })
		for range 2 {
			f.after(minute+second, func() { f.request(old.client, "stock") })
		}
		f.after(3*minute+second, func() { f.exit(old) })
		f.after(7*minute+second, func() { f.request(f.startAs(old.instance).client, "stock") })
	}, firing{alert: down, begins: minute}, firing{alert: unavailable, begins: 7 * minute, ends: 11 * minute}),
	alerting("an outage is shorter than a long TTL", 16*minute, func(f *fleet) {
		f.hold(f.replica().With(pawl.Options{TTL: 9 * minute}), "stock")
		f.after(2*minute, func() { f.outage(6 * minute) })
	}, firing{alert: down, begins: 3 * minute, ends: 10 * minute},
		firing{renewalsFail, 5 * minute, 13 * minute, minute}),
	alerting("the backend of a job is down", 16*minute, func(f *fleet) {
		f.schedule(f.replica(), minute, succeed)
		f.after(90*second, func() { f.outage(time.Hour) })
	}, firing{alert: down, begins: 150 * second}, firing{alert: unavailable, begins: 4 * minute, leeway: minute}),

	alerting("a process loses its only lease, and exits after a scrape", 15*minute, func(f *fleet) {
		f.after(7*minute, func() {
			p := f.startProcess()
			f.loseLease(p.client)
			f.sleep(minute)
			f.exit(p)
		})
	}, firing{alert: lost, begins: 7 * minute, ends: 12 * minute}),
	alerting("a process loses leases before and after a restart", 14*minute, func(f *fleet) {
		p := f.startProcess()
		f.request(p.client, "stock")
		f.after(2*minute, func() {
			f.loseLease(p.client)
			f.loseLease(p.client)
			f.sleep(4 * minute)
			f.exit(p)
			f.loseLease(f.startAs(p.instance).client)
		})
	}, firing{alert: lost, begins: 2 * minute, ends: 11 * minute}),
	{name: "counters return lower, long after a restart", monitoredFrom: minute, lasts: 17 * minute,
		start: func(f *fleet) {
			old := f.startProcess()
			f.Go(func() {
				f.causeEvents(old, "pool")
				f.causeEvents(old, "workers")
			})
			f.after(2*minute+second, func() { f.exit(old) })
			f.after(9*minute+second, func() { f.causeEvents(f.startAs(old.instance), "pool") })
		},
		fires: []firing{{alert: lost, begins: 9 * minute, ends: 14 * minute},
			{alert: lateWrite, begins: 9 * minute, ends: 14 * minute},
			{alert: unknown, begins: 9 * minute, ends: 14 * minute},
			{alert: notice, begins: 9 * minute, ends: 14 * minute}}},

	alerting("a leaked lease, and callers that wait briefly", 5*minute, func(f *fleet) {
		f.hold(f.replica(), "stock")
		f.requests(f.replica(), "stock")
	}, firing{alert: blocked, begins: 2 * minute}, firing{alert: stuck, begins: 3 * minute}),
	alerting("a leaked lease in the only replica", 4*minute, func(f *fleet) {
		c := f.replica()
		f.hold(c, "stock")
		f.requests(c, "stock")
	}, firing{alert: blocked, begins: 2 * minute}),
	alerting("all permits are leaked", 4*minute, func(f *fleet) {
		f.leakPermits(2)
		f.tries(f.replica().Semaphore("pool", 2))
	}, firing{alert: blocked, begins: 2 * minute}),
	// A refusal names the hold that expires first, so here it names each one every 40 s.
	alerting("eight leaked permits are renewed in rotation", 6*minute, func(f *fleet) {
		holds := f.leakPermits(8)
		pool, renewed := f.replica().Semaphore("pool", 8), 0
		f.every(5*second, func() {
			f.try(pool)
			f.check(f.backend.Renew(context.Background(), []driver.Hold{holds[renewed%len(holds)]})[0])
			renewed++
		})
	}, firing{alert: blocked, begins: 165 * second}),
	alerting("a Once hangs", 66*minute, func(f *fleet) {
		f.once(24 * time.Hour)
		c := f.replica().With(pawl.Options{Wait: 2 * second})
		f.every(10*second, func() {
			pawl.Once(f.ctx, c, "migration", time.Hour, func(context.Context) (int, error) { return 0, nil })
		})
	}, firing{alert: blocked, begins: 60*minute + step}, firing{alert: waiterStuck, begins: 61 * minute},
		firing{alert: stuck, begins: 62 * minute}),
	alerting("a job panics", 6*minute, func(f *fleet) {
		f.schedule(f.replica(), minute, func(context.Context) error { panic("no paper") })
	}, firing{alert: failing, begins: minute}, firing{alert: notice, begins: minute}),
	alerting("a job hangs", 66*minute, func(f *fleet) { f.schedule(f.replica(), minute, hang) },
		firing{alert: overdue, begins: 61 * minute}),
	alerting("a job has failed before an outage", 20*minute, func(f *fleet) {
		f.call(24*time.Hour, time.Now(), minute, fail)
		f.after(4*minute, func() { f.outage(8 * minute) })
	}, firing{alert: failing, begins: minute}, firing{alert: down, begins: 5 * minute, ends: 14 * minute}),
	alerting("a job has failed before an outage, and succeeds after it", 20*minute, func(f *fleet) {
		f.call(minute, time.Now(), minute, fail)
		f.after(4*minute, func() { f.outage(5 * minute) })
		f.after(10*minute, func() { f.node(minute, time.Hour, succeed) })
	}, firing{alert: failing, begins: minute, ends: 13 * minute}, firing{alert: down, begins: 5 * minute, ends: 11 * minute}),
	alerting("a job is overdue before an outage", 28*minute, func(f *fleet) {
		f.node(minute, 2*second, succeed)
		f.after(14*minute, func() { f.outage(8 * minute) })
	}, firing{alert: overdue, begins: 11 * minute, leeway: minute}, firing{alert: down, begins: 15 * minute, ends: 24 * minute}),
	alerting("a job is paused before an outage", 78*minute, func(f *fleet) {
		f.node(minute, 2*second, succeed)
		f.check(f.connect().PauseJob(f.ctx, "report", "ann", "upgrade"))
		f.after(64*minute, func() { f.outage(8 * minute) })
	}, firing{alert: paused, begins: time.Hour}, firing{alert: down, begins: 65 * minute, ends: 74 * minute}),
}

func TestAlertRules(t *testing.T) {
	for _, c := range alertCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			evaluate(t, c, record(t, c))
		})
	}
}

func TestAlertsHaveFaultsAndAdvice(t *testing.T) {
	var tested []string
	for _, fault := range faults {
		for _, want := range fault.fires {
			tested = append(tested, want.alert)
		}
	}
	page := readFile(t, "../../../docs/operations/monitoring.md")
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(readFile(t, rulesFile), -1) {
		if !slices.Contains(tested, m[1]) {
			t.Errorf("no fault fires %s", m[1])
		}
		if !strings.Contains(page, "| `"+m[1]+"` |") {
			t.Errorf("docs/operations/monitoring.md does not say what to do about %s", m[1])
		}
	}
}

// Prometheus expands a label that an alert lacks to nothing, without an error.
func TestAlertTextsUseLabelsThatExist(t *testing.T) {
	for _, rule := range strings.Split(readFile(t, rulesFile), "- alert: ")[1:] {
		alert, _, _ := strings.Cut(rule, "\n")
		labels := strings.Split(alertLabels[alert].others, ", ")
		for _, m := range regexp.MustCompile(`\$labels\.(\w+)`).FindAllStringSubmatch(rule, -1) {
			if !slices.Contains(labels, m[1]) {
				t.Errorf("the text of %s uses the label %s, but it has only %q", alert, m[1], labels)
			}
		}
	}
}

// causeEvents causes a loss, a refused write, an unknown outcome, and a notice about the semaphore.
func (f *fleet) causeEvents(p process, semaphore string) {
	new(fence.Gate).Claim("row", f.loseLease(p.client))
	f.releaseUnconfirmed(p)
	f.useOtherLimit(p.client, semaphore)
}

// leakPermits has n replicas hold all permits of the semaphore "pool". They do not renew them, since the random times of
// renewals would decide which hold a refusal names.
func (f *fleet) leakPermits(n int) []driver.Hold {
	var holds []driver.Hold
	for range n {
		c := f.replica().With(pawl.Options{TTL: time.Hour, NoKeepalive: true})
		l := take(f.t, f.ctx, c.Semaphore("pool", n))
		holds = append(holds, driver.Hold{Kind: driver.Permits, Name: "pool", ID: l.ID(), TTL: l.TTL()})
	}
	return holds
}

// restarts restarts the backend of three busy replicas twice.
func (f *fleet) restarts(apart time.Duration) {
	for range 3 {
		f.tries(f.replica().Mutex("stock"))
	}
	f.after(2*minute+8*second, func() { f.outage(15 * second) })
	f.after(2*minute+8*second+apart, func() { f.outage(15 * second) })
}

// failCalls starts a replica that makes a call after each pause. For a time, the backend fails the chosen ones.
func (f *fleet) failCalls(pause, lasts time.Duration, chosen func(n int) bool) {
	p := f.startProcess()
	began, calls := time.Now(), 0
	f.every(pause, func() {
		calls++
		if time.Since(began) < lasts && chosen(calls) {
			p.driver.Break(errRefused)
			defer p.driver.Break(nil)
		}
		f.try(p.client.Mutex("payment"))
	})
}
