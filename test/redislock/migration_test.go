package peers_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// This file takes the deployments of docs/operations/sharing-locks.md from that page, and runs each beside the one before it.

// deployment names the libraries and constructors whose locks a service acquires, from the outer to the inner one.
type deployment []string

func deploymentsOfThePage(t *testing.T) []deployment {
	page, err := os.ReadFile("../../docs/operations/sharing-locks.md")
	if err != nil {
		t.Fatal(err)
	}
	all := []deployment{{"redsync"}}
	for _, step := range regexp.MustCompile(`(?m)^\d\. All services .*`).FindAllString(string(page), -1) {
		names := deployment(regexp.MustCompile(`New\w*`).FindAllString(step, -1))
		slices.Reverse(names) // "the Do of X inside the Do of Y"
		all = append(all, names)
	}
	if len(all) != 6 {
		t.Fatalf("found the deployments %q: has the form of the page changed?", all)
	}
	return all
}

type work = func(context.Context) error

// service runs work under the lock of a name.
type service func(ctx context.Context, name string, w work) error

func layoutClient(t *testing.T, s *redistest.Server, constructor string) *pawl.Client {
	client := goRedis(t, s)
	var d driver.Driver
	switch constructor {
	case "NewPlain":
		d = goredis.NewPlain(client, nil)
	case "New":
		d = goredis.New(client, nil)
	case "NewRedisson":
		d = goredis.NewRedisson(client, nil)
	default:
		t.Fatalf("no constructor %s", constructor)
	}
	locks := pawl.New(d)
	t.Cleanup(func() { locks.Close() })
	return locks
}

// start starts one process of the deployment.
func (d deployment) start(t *testing.T, s *redistest.Server) service {
	if len(d) == 0 {
		return func(ctx context.Context, _ string, w work) error { return w(ctx) }
	}
	if d[0] == "redsync" {
		rs := newRedsync(t, s)
		return func(ctx context.Context, name string, w work) error {
			l, err := rs.wait(ctx, name, long)
			if err != nil {
				return err
			}
			return errors.Join(w(ctx), l.release())
		}
	}
	locks, inner := layoutClient(t, s, d[0]), d[1:].start(t, s)
	return func(ctx context.Context, name string, w work) error {
		return locks.Mutex(name).Do(ctx, func(ctx context.Context) error { return inner(ctx, name, w) })
	}
}

func TestDeploymentsFromRedsyncToRedisson(t *testing.T) {
	t.Parallel()
	all := deploymentsOfThePage(t)
	for i := range len(all) - 1 {
		old, next := all[i], all[i+1]
		t.Run(strings.Join(old, "+")+" beside "+strings.Join(next, "+"), func(t *testing.T) {
			s := redistest.Start(t)
			a, b := old.start(t, s), next.start(t, s)
			for _, name := range []string{"stock:1001", "{stock}:1001"} { // Braces change the keys of Redisson's layout.
				wantWait(t, name, a, b)
				wantWait(t, name, b, a)
			}
			wantExclusion(t, a, b, old.start(t, s), next.start(t, s))
		})
	}
}

// wantWait checks that waiter runs once holder has finished, and no earlier.
func wantWait(t *testing.T, name string, holder, waiter service) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()

	var ran atomic.Bool
	done := make(chan error, 1)
	err := holder(ctx, name, func(context.Context) error {
		go func() { done <- waiter(ctx, name, func(context.Context) error { ran.Store(true); return nil }) }()
		time.Sleep(brief)
		if ran.Load() {
			t.Errorf("VIOLATION: %s has two holders", name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Errorf("the waiter for %s: %v", name, err)
	}
}

// wantExclusion checks that the callers of all services finish, without an error and one at a time.
func wantExclusion(t *testing.T, services ...service) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()

	var holders atomic.Int32
	exclusive := func(context.Context) error {
		defer holders.Add(-1)
		if holders.Add(1) > 1 {
			return errors.New("VIOLATION: two holders")
		}
		time.Sleep(time.Millisecond)
		return nil
	}
	var callers sync.WaitGroup
	for _, do := range slices.Repeat(services, 2) {
		callers.Go(func() {
			for range 20 {
				if err := do(ctx, "stock:1001", exclusive); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	callers.Wait()
}

// This is why the page goes through New, in either direction.
func TestPlainAndRedissonShareTheKey(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	for _, d := range []deployment{{"NewPlain", "NewRedisson"}, {"NewRedisson", "NewPlain"}} {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		err := d.start(t, s)(ctx, "stock:1001", func(context.Context) error { return nil })
		if !errors.Is(err, pawl.ErrMismatch) {
			t.Errorf("%s%s inside %s: got %v, want ErrMismatch", testkit.ViolationIf(err == nil), d[1], d[0], err)
		}
	}
}

// So the page says not to nest these two.
func TestOnceAndElectionsAreTheSameInNewAndNewRedisson(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	own, redisson := layoutClient(t, s, "New"), layoutClient(t, s, "NewRedisson")

	for i, locks := range []*pawl.Client{own, redisson} {
		got, err := pawl.Once(t.Context(), locks, "charge:1", time.Hour, func(context.Context) (int, error) { return i, nil })
		if got != 0 || err != nil {
			t.Errorf("%sgot %d and %v, want the first result", testkit.ViolationIf(got != 0), got, err)
		}
	}

	lead := func(locks *pawl.Client) service {
		return func(ctx context.Context, name string, w work) error {
			lease, err := locks.Election(name).Campaign(ctx, "")
			if err != nil {
				return err
			}
			return errors.Join(w(ctx), lease.Unlock())
		}
	}
	wantWait(t, "leader", lead(own), lead(redisson))
}
