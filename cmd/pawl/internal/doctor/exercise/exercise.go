// Package exercise tries the locks of a backend that may be in production use, for pawl doctor.
//
// [Run] goes through the checks in checks.go, each with every kind of lock that the backend supports. Checks without a
// clock are programs of package differential. All requests pass through a client (client.go), which bounds their rate,
// cannot raise tokens, and records what must be cleaned up.
//
// A slow machine or server never causes a failure: verdict.go has the rules. A pass is no proof, since a narrow race
// or a fault during a failover can be missed.
package exercise

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Clients is the number of drivers that Run needs.
const Clients = 3

// Options are the arguments of Run.
type Options struct {
	Drivers [Clients]driver.Driver // of one backend, like those of separate processes; they stay the caller's
	Who     driver.Holder          // what others see as the holder
	Timeout time.Duration          // of a request
	Skew    time.Duration          // by how much the backend is configured to extend the window of a Once; 0: its default

	Started  func(checks []string, stage, stages int) // called before checks that run together; may be nil
	Finished func(Result)                             // called with each result, in order; may be nil
	Cleaning func()                                   // called if holds remain after the last check; may be nil
}

// Outcome says how a check has ended. A larger one is worse.
type Outcome uint8

const (
	Passed  Outcome = iota
	Skipped         // it could not be finished, and shows nothing
	Warned          // locks exclude each other, but something else is wrong
	Failed
)

func (o Outcome) String() string { return [...]string{"ok", "skipped", "warning", "failure"}[o] }

// Result is the result of one check, for all kinds of lock.
type Result struct {
	Check   string
	Outcome Outcome
	Why     string
	Log     []string // why attempts were repeated, and the requests that led to a warning or a failure
}

// Report is what Run has found, and what it has done to the backend.
type Report struct {
	Results []Result
	Prefix  string   // of all names
	Names   []string // that requests were sent for, sorted
	Left    []Leftover
}

const (
	timeLimit = time.Minute      // of all checks; a healthy backend needs a third of it
	longTTL   = 16 * time.Second // of holds that are not meant to expire
	shortTTL  = 3 * time.Second
)

var errTimeLimit = fmt.Errorf("the exercise has reached its time limit of %v", timeLimit)

// session is one call of Run.
type session struct {
	Options
	prefix string
	pace   pace
	delays delays
	ledger ledger

	mu          sync.Mutex
	longTTL     time.Duration // the backend may have a maximum
	kinds       []driver.Kind // that could be acquired
	unsupported []driver.Kind
	hasTokens   bool
	unreachable error // why the remaining checks are skipped
}

// Run blocks until all checks have ended, for about a minute at most. If ctx ends, the remaining ones are skipped. In
// either case it then releases its holds, which can take a few seconds more.
func Run(ctx context.Context, o Options) Report {
	s := &session{Options: o, prefix: "pawl-doctor-" + randomText(6) + "-", longTTL: longTTL}
	ctx, cancel := context.WithTimeoutCause(ctx, timeLimit, errTimeLimit)
	defer cancel()
	stop := s.delays.watchMachine()
	defer stop()

	report := Report{Prefix: s.prefix}
	for i, stage := range stages {
		stage = slices.DeleteFunc(slices.Clone(stage), func(c check) bool { return !s.applies(c) })
		if len(stage) == 0 {
			continue
		}
		if o.Started != nil && s.obstacle(ctx) == nil {
			o.Started(namesOf(stage), i+1, len(stages))
		}
		results := make([]Result, len(stage))
		task.Each(stage, len(stage), func(i int, c check) { results[i] = s.runCheck(ctx, c) })
		for _, r := range results {
			report.Results = append(report.Results, r)
			if o.Finished != nil {
				o.Finished(r)
			}
		}
	}
	if o.Cleaning != nil && len(s.ledger.open()) > 0 {
		o.Cleaning()
	}
	report.Left = s.ledger.cleanUp(context.WithoutCancel(ctx))
	report.Names = s.ledger.names()
	return report
}

func randomText(length int) string { return strings.ToLower(rand.Text()[:length]) }

// applies reports whether the backend has what c tries, or may have it.
func (s *session) applies(c check) bool {
	if c.needsTokens && len(s.kinds) > 0 && !s.hasTokens {
		return false
	}
	return slices.ContainsFunc(c.kinds, func(k driver.Kind) bool { return !slices.Contains(s.unsupported, k) })
}

// obstacle returns why no further check can run, or nil.
func (s *session) obstacle(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unreachable
}

// runCheck runs c with all its kinds at once.
func (s *session) runCheck(ctx context.Context, c check) Result {
	if err := s.obstacle(ctx); err != nil {
		return Result{Check: c.name, Outcome: Skipped, Why: "not tried: " + brief(err)}
	}
	var kinds, omitted []driver.Kind
	for _, k := range c.kinds {
		switch {
		case c.findsKinds || slices.Contains(s.kinds, k) && slices.Contains(s.kinds, rivalKind(k)):
			kinds = append(kinds, k)
		case !slices.Contains(s.unsupported, k):
			omitted = append(omitted, k)
		}
	}
	if len(kinds) == 0 {
		return Result{Check: c.name, Outcome: Skipped, Why: "not tried: the lock that it needs could not be acquired"}
	}
	verdicts := make([]verdict, len(kinds))
	task.Each(kinds, len(kinds), func(i int, k driver.Kind) { verdicts[i] = s.judge(ctx, c, k) })
	r := summarize(c.name, verdicts)
	if r.Outcome == Passed {
		r.Why = c.passed(s, verdicts)
	}
	if r.Outcome == Skipped && ctx.Err() != nil {
		r.Why = "not finished: " + brief(context.Cause(ctx))
	}
	if len(omitted) > 0 {
		r.Why += "; not tried: " + nouns(omitted)
	}
	if c.findsKinds && len(s.unsupported) == len(kinds) {
		r.Outcome = Failed
		r.Why = "the backend supports no kind of lock: " + verdicts[0].note
	}
	return r
}

// summarize returns the worst outcome, with the reasons of all kinds that have it.
func summarize(name string, verdicts []verdict) Result {
	r := Result{Check: name}
	for _, v := range verdicts {
		r.Outcome = max(r.Outcome, v.outcome)
		r.Log = append(r.Log, v.earlier...)
	}
	if r.Outcome == Passed {
		return r
	}
	var reasons []string
	kinds := map[string][]driver.Kind{}
	for _, v := range verdicts {
		if v.outcome != r.Outcome {
			continue
		}
		if r.Outcome == Skipped && len(reasons) > 0 { // Errors differ in details, and one is enough.
			v.why = reasons[0]
		}
		if kinds[v.why] == nil {
			reasons = append(reasons, v.why)
			r.Log = append(r.Log, v.log...)
		}
		kinds[v.why] = append(kinds[v.why], v.kind)
	}
	for i, why := range reasons {
		reasons[i] = fmt.Sprintf("%s (%s)", why, nouns(kinds[why]))
	}
	r.Why = strings.Join(reasons, "; ")
	return r
}

var kindNouns = map[driver.Kind]string{
	driver.Exclusive: "mutex", driver.Fair: "fair mutex", driver.Read: "read lock", driver.Write: "write lock",
	driver.Permits: "semaphore", driver.Leader: "election", driver.Once: "Once",
}

// nouns lists kinds as the documentation calls them.
func nouns(kinds []driver.Kind) string {
	var words []string
	for _, k := range slices.Sorted(slices.Values(kinds)) {
		words = append(words, kindNouns[k])
	}
	return strings.Join(words, ", ")
}
