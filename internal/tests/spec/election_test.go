package spec

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// withoutTokens shows every holder without a token, like a leader that uses another library. It sends no notifications.
type withoutTokens struct {
	driver.Driver
	driver.Inspector
}

func (d withoutTokens) Inspect(ctx context.Context, name string) (driver.Record, error) {
	r, err := d.Inspector.Inspect(ctx, name)
	for i := range r.Holds {
		r.Holds[i].Token = 0
	}
	return r, err
}

func TestObserveSeesLeadersWithoutATerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		candidates, observer := pawl.New(backend.Share()), pawl.New(withoutTokens{backend, backend})
		defer observer.Close()
		defer candidates.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		term, err := candidates.Election("x").Campaign(ctx, "first")
		if err != nil {
			t.Fatal(err)
		}
		seen := ""
		for leader, err := range observer.Election("x").Observe(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			seen += string(leader.Value) + " "
			if string(leader.Value) == "first" {
				term.Unlock()
				term, _ = candidates.Election("x").Campaign(ctx, "second")
			}
		}
		term.Unlock()
		want(t, "the leaders", seen, "first second ")
	})
}

// A candidate that left the queue after each Options.Wait would be absent for most of the time.
func TestRunTakesOverAtOnceInSpiteOfWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		first, second := pawl.New(backend.Share()), pawl.New(backend.Share())
		defer first.Close()
		defer second.Close()
		term, err := first.Election("x").Campaign(t.Context(), "first")
		if err != nil {
			t.Fatal(err)
		}
		resigns := time.Now().Add(10 * time.Second)
		time.AfterFunc(time.Until(resigns), func() { term.Unlock() })
		impatient := second.With(pawl.Options{Wait: time.Millisecond})
		err = impatient.Election("x").Run(t.Context(), "second", func(context.Context) error {
			want(t, "the time without a leader", time.Since(resigns), time.Duration(0))
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestRunLeadsOnOneNodeAtATime(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, two *pawl.Client) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		wire := &cut{Driver: backend.Share()}
		locks := pawl.New(wire)
		defer locks.Close()
		var leading atomic.Int32
		var terms []int64
		node := func(locks *pawl.Client, addr string) error {
			return locks.Election("billing").Run(ctx, addr, func(ctx context.Context) error {
				if leading.Add(1) != 1 {
					t.Error("VIOLATION: two leaders")
				}
				defer leading.Add(-1)
				terms = append(terms, pawl.FromContext(ctx, "billing").Token())
				<-ctx.Done()
				return context.Cause(ctx)
			})
		}
		var wg sync.WaitGroup
		wg.Go(func() { wantIs(t, node(locks, "10.0.0.1:80"), context.Canceled) })
		synctest.Wait()
		wg.Go(func() { wantIs(t, node(two, "10.0.0.2:80"), context.Canceled) })
		synctest.Wait()
		var seen []string
		for l, err := range two.Election("billing").Observe(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			if l.Term == 0 {
				continue // nobody leads, for the moment
			}
			seen = append(seen, string(l.Value))
			if len(seen) == 1 {
				wire.down.Store(true) // the leader cannot renew; it must stop before another leads
			}
			if len(seen) == 2 {
				break
			}
		}
		want(t, "leaders", strings.Join(seen, " "), "10.0.0.1:80 10.0.0.2:80")
		synctest.Wait() // the second one knows it too
		stop()
		wg.Wait()
		if len(terms) < 2 || terms[0] >= terms[1] {
			t.Errorf("VIOLATION: terms %v", terms)
		}
	})
}

// Resigning passes the term on at once.
func TestLeaderStopsBeforeTheNextOneStarts(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		var log []string
		var mu sync.Mutex
		note := func(s string) { mu.Lock(); log = append(log, s); mu.Unlock() }
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wires := map[string]*cut{}
		for _, name := range []string{"n1", "n2", "n3"} {
			wire := &cut{Driver: backend.Share()}
			wires[name] = wire
			node := pawl.New(wire)
			wg.Go(func() {
				defer node.Close()
				node.Election("e").Run(ctx, name, func(ctx context.Context) error {
					note("start " + name)
					if !node.Election("e").IsLeader() {
						t.Error(name, "leads and does not know it")
					}
					<-ctx.Done()
					time.Sleep(100 * time.Millisecond) // drains
					note("stop " + name)
					return nil
				})
				if node.Election("e").IsLeader() {
					t.Error(name, "still leads")
				}
			})
			synctest.Wait()
		}
		l, err := locks.Election("e").Leader(ctx)
		want(t, "first leader", string(l.Value)+errText(err), "n1")
		wires["n1"].down.Store(true)
		time.Sleep(time.Minute)
		wires["n1"].down.Store(false)
		l, _ = locks.Election("e").Leader(ctx)
		want(t, "second leader", string(l.Value), "n2")
		stop()
		wg.Wait()
		mu.Lock()
		defer mu.Unlock()
		for i, s := range log {
			if odd := i%2 == 1; odd != strings.HasPrefix(s, "stop") || odd && s[5:] != log[i-1][6:] {
				t.Errorf("starts and stops do not alternate: %v", log)
				break
			}
		}
		if len(log) < 4 {
			t.Errorf("too few terms: %v", log)
		}
		l, err = locks.Election("e").Leader(t.Context())
		want(t, "nobody leads", l.Term, int64(0))
		want(t, "and that is no error", err, error(nil))
	})
}

// late lets grants arrive when nobody waits for them any more, and releases take until back is closed.
func late(back chan struct{}) testkit.Fault {
	return func(ctx context.Context, c testkit.Call) error {
		switch c.Method {
		case "Try":
			defer func() { <-ctx.Done() }()
		case "Release":
			<-back
		}
		return c.Send(ctx)
	}
}

func TestLateOrReleasingTermDoesNotLead(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		back := make(chan struct{})
		node := pawl.New(testkit.WithFault(backend.Share(), late(back)))
		defer node.Close()
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		_, err := node.Election("e").Campaign(ctx, "v")
		want(t, "Campaign gave up", errors.Is(err, context.DeadlineExceeded), true)
		want(t, "it leads", node.Election("e").IsLeader(), false)
		close(back)
		synctest.Wait()
		l, err := locks.Election("e").Leader(t.Context())
		want(t, "the leader", l.Term, int64(0))
		want(t, "the error", err, error(nil))
	})
}

// A leader that does not stop keeps its term, with an event, for as long as Drain says. Then the next one leads.
func TestDrainLimitsATermThatDoesNotEnd(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		var overran atomic.Int64
		node := locks.With(pawl.Options{TTL: 3 * time.Second, OnEvent: func(e pawl.Event) {
			if e.Op == pawl.Overrun {
				overran.Add(1)
			}
		}})
		run := func(e *pawl.Election, drains time.Duration) (term *pawl.Lease, over time.Duration, err error) {
			ctx, stop := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, stop)
			begin := time.Now()
			err = e.Run(ctx, "v", func(ctx context.Context) error {
				term = pawl.FromContext(ctx, "e")
				go func() {
					<-term.Done()
					over = time.Since(begin)
				}()
				<-ctx.Done()
				time.Sleep(drains)
				return nil
			})
			synctest.Wait()
			return term, over, err
		}
		e := node.Election("e").Drain(10 * time.Second)
		_, over, err := run(e, 9*time.Second)
		want(t, "drained in time", over, 10*time.Second)
		want(t, "no loss", errors.Is(err, context.Canceled) && !errors.Is(err, pawl.ErrLost), true)
		want(t, "one event", overran.Load(), int64(1))

		_, over, err = run(e, time.Minute)
		want(t, "limited", over, 11*time.Second)
		lost, _ := errors.AsType[*pawl.LostError](err)
		if lost == nil || lost.Reason != pawl.TooLong || !errors.Is(err, context.Canceled) {
			t.Errorf("the overrun ended with %v", err)
		}
		_, _, err = run(node.Election("e").Drain(-1), 0)
		want(t, "a negative limit", errors.Is(err, pawl.ErrInvalid), true)
	})
}

// An observer of a name that no candidate can have would wait for ever.
func TestLeaderAndObserveRefuseAnInvalidName(t *testing.T) {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	for _, name := range []string{"", strings.Repeat("a", driver.MaxName+1)} {
		_, leaderErr := locks.Election(name).Leader(t.Context())
		var observeErr error
		for _, observeErr = range locks.Election(name).Observe(t.Context()) {
			break
		}
		if !errors.Is(leaderErr, pawl.ErrInvalid) || !errors.Is(observeErr, pawl.ErrInvalid) {
			t.Errorf("a name of %d bytes: got %v and %v, want ErrInvalid", len(name), leaderErr, observeErr)
		}
	}
}
