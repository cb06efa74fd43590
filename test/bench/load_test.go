package main

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// logOf returns a log of 100 round trips in which the given processes are served one after the other, each for one
// round trip, at the start of every second one. Each caller has waited for three.
func logOf(rtt time.Duration, processes int, order []int) *loadLog {
	from := time.Now()
	l := &loadLog{processes: processes, from: from, to: from.Add(100 * rtt)}
	for i, process := range order {
		at := from.Add(time.Duration(2*i) * rtt)
		l.calls = append(l.calls,
			lockCall{process: process, began: at.Add(-3 * rtt), returned: at, held: rtt, served: true})
	}
	return l
}

func TestLoadFiguresDoNotDependOnTheRoundTrip(t *testing.T) {
	order := slices.Concat(slices.Repeat([]int{0}, 40), slices.Repeat([]int{1}, 10))
	for _, rtt := range []time.Duration{20 * time.Millisecond, 35 * time.Millisecond} {
		l := logOf(rtt, 2, order)
		l.calls = append(l.calls,
			lockCall{began: l.from.Add(-50 * rtt), returned: l.from.Add(-rtt), held: rtt, served: true}, // warm-up
			lockCall{began: l.from, returned: l.from.Add(rtt), held: rtt / 2},                           // interrupted
			lockCall{began: l.to.Add(-90 * rtt), returned: l.to})                                        // still waiting
		want := figures{figureServed: 25, figureUse: 50, figureP99: 90, figureShare: 0.4, figureLongest: 80,
			figureFirst: 21, figureAll: 130, figureErrors: 0, figureRTT: float64(rtt.Milliseconds())}
		if got := l.figures(); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func TestCollapseAndStarvationMissTargets(t *testing.T) {
	const rtt = 20 * time.Millisecond
	failing := logOf(rtt, 1, nil)
	failing.failures = []error{pawl.ErrUnavailable}
	for _, c := range []struct {
		kind     string
		scenario scenario
		log      *loadLog
		want     string
	}{
		{"redis", overloadOne, logOf(rtt, 1, make([]int, 50)), "served 25, target 35"},
		{"redis", overloadCancelled, logOf(rtt, 1, make([]int, 50)), "served 25, target 35"},
		{"redlock", overloadCancelled, logOf(rtt, 1, make([]int, 50)), "served 25, target 30"},
		{"s3", overloadOne, logOf(rtt, 1, nil), "served 0"},
		{"etcd", overloadOne, failing, "errors 1, target 0"},
		{"redis", replicaScenarios[2], logOf(rtt, 50, make([]int, 32)), "use 32, target 85"},
		{"redis", replicasHTTP, logOf(rtt, 2, make([]int, 32)), "use 32, target 85"},
		{"redlock", busyNew, logOf(rtt, 20, make([]int, 32)), "use 32, target 50"},
		{"redlock", busyNew, logOf(rtt, 20, make([]int, 32)), "all served +Inf, target 150"},
		{"redis", busyFour, logOf(rtt, 4, []int{0, 1, 2}), "least share 0,"},
		{"redis", busyTwenty, logOf(rtt, 20, []int{0, 1, 2}), "longest wait +Inf"},
		{"redis", busySingle, logOf(rtt, 5, []int{1, 2, 3, 4}), "single wait +Inf"},
	} {
		measured := cell{backend: &backend{kind: c.kind}, client: "pawl", scenario: c.scenario, found: c.log.figures()}
		if got := strings.Join(measured.misses(), "\n"); !strings.Contains(got, c.want) {
			t.Errorf("%v: got %q, want %q", &measured, got, c.want)
		}
	}
}

// TestScenariosApplyTheirDemand checks with locks in this process what the callers send, and what is recorded.
func TestScenariosApplyTheirDemand(t *testing.T) {
	t.Parallel()
	errBroken := errors.New("it is broken")
	nothing := unlock(func(context.Context) error { return nil })
	for _, c := range []struct {
		name                string
		demand              demand
		err                 error // of each Lock; nil grants the lock to everybody
		deadline, isFailure bool
	}{
		{"no exclusion", looping, nil, false, false},
		{"held", deadlineForWait, pawl.ErrHeld, true, false},
		{"broken", deadlineForWork, errBroken, true, true},
		{"cancelled", cancelledWait, context.Canceled, false, false},
		{"over HTTP", httpRequests, context.Canceled, false, false},
		{"broken over HTTP", httpRequests, errBroken, false, true},
		{"blames the backend", cancelledWait, errors.Join(context.Canceled, pawl.ErrUnavailable), false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			work, err := startEcho(defaultDelay)
			if err != nil {
				t.Fatal(err)
			}
			defer work.close()
			var once sync.Once
			session := &bench.Session{Lock: func(ctx context.Context, _ string) (bench.Unlocker, error) {
				if _, has := ctx.Deadline(); has != c.deadline {
					once.Do(func() { t.Errorf("the caller has a deadline: %t", has) })
				}
				return nothing, c.err
			}}
			r := &loadRun{scenario: scenario{demand: c.demand, processes: 1, length: 100 * time.Millisecond},
				sessions: []*bench.Session{session}, work: work}
			r.run(t.Context())
			if failed := len(r.log.failures) > 0; failed != c.isFailure {
				t.Errorf("%d failures in %d calls", len(r.log.failures), len(r.log.calls))
			}
			if got := r.log.hasTwoHolders(); got != (c.err == nil) {
				t.Errorf("two holders were seen: %t", got)
			}
		})
	}
}

func TestCallerThatLeavesEndsItsWork(t *testing.T) {
	t.Parallel()
	for s, served := range map[scenario]bool{overloadThree: true, overloadWait: true, overloadWork: false,
		overloadCancelled: false} {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			work, err := startEcho(defaultDelay)
			if err != nil {
				t.Fatal(err)
			}
			defer work.close()
			grantsLate := &bench.Session{Lock: func(ctx context.Context, _ string) (bench.Unlocker, error) {
				<-ctx.Done()
				return unlock(func(context.Context) error { return nil }), nil
			}}
			r := &loadRun{scenario: s, sessions: []*bench.Session{grantsLate}, work: work}
			r.callOnce(t.Context(), 0)
			if got := r.log.calls[0].served; got != served {
				t.Errorf("the caller was served: %t", got)
			}
		})
	}
}

// The handler finishes its work in both cases. In the second, its release outlasts the client.
func TestOnlyAResponseThatReachesItsClientIsServed(t *testing.T) {
	t.Parallel()
	for _, clientStays := range []bool{true, false} {
		work, err := startEcho(time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		defer work.close()
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		session := &bench.Session{Lock: func(request context.Context, _ string) (bench.Unlocker, error) {
			return unlock(func(context.Context) error {
				if !clientStays {
					leave()
					<-request.Done()
				}
				return nil
			}), nil
		}}
		r := &loadRun{scenario: replicasHTTP, sessions: []*bench.Session{session}, work: work}
		s := r.startService()
		s.client.Timeout = time.Minute
		s.request(ctx, 0)
		s.close()
		if len(r.log.calls) != 1 || r.log.calls[0].held == 0 || r.log.calls[0].served != clientStays {
			t.Errorf("the client stays: %t, and the calls are %+v", clientStays, r.log.calls)
		}
	}
}

func TestLoadSectionsAreReplaced(t *testing.T) {
	redis := &backend{kind: "redis", title: "Redis"}
	r := &report{relayed: []*backend{redis}, cells: []*cell{
		{backend: redis, client: "pawl", scenario: overloadOne, found: figures{figureServed: 0, figureErrors: 3}},
		{backend: redis, client: "pawl", scenario: overloadThree, found: figures{figureServed: 38, figureErrors: 4}},
		{backend: redis, client: "redsync", scenario: overloadOne, found: figures{figureServed: 6}},
		{backend: redis, client: "redsync", scenario: busySingle, found: figures{figureFirst: math.Inf(1)}},
	}}
	page, err := r.render(wholePage)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| Redis | pawl | 0 | **38** | – | – | – | 7 |", "|  | redsync | **6** | – | – | – | – | – |",
		"| Redis | redsync | – | – | – | – | – | – | – | starved |"} {
		if !strings.Contains(page, want) {
			t.Errorf("no row %q in:\n%s", want, page)
		}
	}
	sections, err := r.render(loadPart)
	if err != nil {
		t.Fatal(err)
	}
	for _, old := range []string{page, strings.Replace(page, sections, "", 1)} {
		before, _, after, err := loadPart.split(old)
		if err != nil || before+sections+after != page {
			t.Errorf("got %v and:\n%s", err, before+sections+after)
		}
	}
	if _, _, _, err := loadPart.split("# Another page\n"); err == nil {
		t.Error("another page was accepted")
	}
}
