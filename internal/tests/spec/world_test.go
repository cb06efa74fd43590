package spec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

var (
	errBroken  = errors.New("connection refused")
	errCertain = fmt.Errorf("%w: never sent", driver.ErrNotDone)
	errGaveUp  = errors.New("gave up")
)

// proc is one process.
type proc struct {
	name   string
	wire   *wire
	client *pawl.Client
}

// world is a backend in fake time and the processes that use it.
type world struct {
	*testing.T
	store  *memlock.Driver
	ledger *ledger
	procs  []*proc
}

// inWorld runs f in fake time over a fresh backend. The ledger checks each call of a client against the contract of
// package driver.
//
// A suspended machine cannot be simulated here: in a synctest bubble, the clock that counts a suspend and the one that
// does not are the same. A paused process is tested as a backend that does not respond.
func inWorld(t *testing.T, f func(t *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		store := memlock.New()
		w := &world{T: t, store: store, ledger: newLedger(store)}
		f(w)
		for _, p := range w.procs {
			p.client.Close()
			p.wire.settle()
		}
		if s := w.ledger.report(100); s != "" {
			t.Error(s)
		}
	})
}

// process starts one more process. Options may be given for its client.
func (t *world) process(os ...pawl.Options) (*pawl.Client, *wire) {
	p := &proc{name: string(rune('a' + len(t.procs))),
		wire: newWire(string(rune('a'+len(t.procs))), t.store.Share(), t.ledger)}
	p.client = pawl.New(p.wire).With(pawl.Options{Holder: p.name, Logger: slog.New(slog.DiscardHandler)})
	t.procs = append(t.procs, p)
	c := p.client
	for _, o := range os {
		c = c.With(o)
	}
	return c, p.wire
}

// must acquires a lock that is free.
func (t *world) must(k pawl.Locker) *pawl.Lease {
	t.Helper()
	l, err := k.TryLock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// steal lets c force-release the only hold of name.
func (t *world) steal(c *pawl.Client, name string) {
	t.Helper()
	i, err := c.Inspect(t.Context(), name)
	if err != nil || len(i.Holders) != 1 {
		t.Fatalf("holders %v, %v", i.Holders, err)
	}
	if err := c.Steal(context.WithValue(t.Context(), stealing{}, true), name, i.Holders[0]); err != nil {
		t.Fatal(err)
	}
}

// answer is the result of a Lock in the background.
type answer struct {
	l   *pawl.Lease
	err error
}

// lock calls Lock in the background, and returns when the call waits or has ended.
func (t *world) lock(ctx context.Context, k interface {
	Lock(context.Context) (*pawl.Lease, error)
}) <-chan answer {
	ch := make(chan answer, 1)
	go func() {
		l, err := k.Lock(ctx)
		ch <- answer{l, err}
	}()
	synctest.Wait()
	return ch
}

// waits fails unless the call is still under way.
func (t *world) waits(ch <-chan answer) {
	t.Helper()
	synctest.Wait()
	select {
	case a := <-ch:
		t.Fatalf("%sit does not wait: lease %v, error %v", testkit.ViolationIf(a.err == nil), a.l, a.err)
	default:
	}
}

// got is the lease of a call that has to be over by now.
func (t *world) got(ch <-chan answer) *pawl.Lease {
	t.Helper()
	a := t.ended(ch)
	if a.err != nil {
		t.Fatal(a.err)
	}
	return a.l
}

// ended is the response of a call that has to be over by now.
func (t *world) ended(ch <-chan answer) answer {
	t.Helper()
	synctest.Wait()
	select {
	case a := <-ch:
		return a
	default:
		t.Fatal("it still waits")
		return answer{}
	}
}

var errDeadline = context.DeadlineExceeded
