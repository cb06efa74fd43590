package top

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/memlock"
)

// terminal is a top in fake time.
type terminal struct {
	*top
	t *testing.T
}

func client(t *testing.T, d driver.Driver) *pawl.Client {
	c := pawl.New(d)
	t.Cleanup(func() { c.Close() })
	return c.With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
}

func watching(t *testing.T, backends ...*watch.Backend) terminal {
	board := watch.New(backends...)
	t.Cleanup(board.Close)
	return terminal{&top{board: board}, t}
}

// after presses keys, lets six seconds pass, and checks the screen. A text that begins with ! must not be on it.
func (s terminal) after(keys string, texts ...string) {
	s.t.Helper()
	for _, key := range split(keys) {
		s.press(s.t.Context(), key, 24)
	}
	for range 6 {
		time.Sleep(time.Second)
		s.refresh()
	}
	screen := frame(s.t, s.top, 80, 24)
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		if strings.Contains(screen, text) == absent {
			s.t.Errorf("after %q, want %q: %v, got\n%s", keys, text, !absent, screen)
		}
	}
}

func TestOutageLeavesNoClaimAndNoAction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memlock.New()
		lease, err := client(t, d.Share()).Mutex("stock").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		go client(t, d.Share()).Mutex("stock").Do(t.Context(), func(context.Context) error { return nil })
		s := watching(t, &watch.Backend{Name: "main", Client: client(t, d)})
		time.Sleep(3 * time.Minute)
		s.after("", "stock is stuck", "b force-release")

		d.Break(errors.New("connection refused"))
		s.after("", "main unavailable", "unknown since", "!stuck,", "!b force-release")
		s.after("\r", "The state of stock in main is not known", "!is held")
		s.after("b", "cannot be force-released", "!to confirm")

		d.Break(nil)
		lease.Unlock()
		s.after("", "stock is free in main")
		d.Break(errors.New("connection refused"))
		s.after("", "is not known", "!is free")
	})
}

// endlessList is a backend whose listing does not end.
type endlessList struct{ *memlock.Driver }

func (endlessList) List(ctx context.Context, _ string) iter.Seq2[driver.Record, error] {
	<-ctx.Done()
	return func(yield func(driver.Record, error) bool) { yield(driver.Record{}, ctx.Err()) }
}

func TestUnfinishedListingClaimsNoAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		eu := client(t, memlock.New())
		if _, err := eu.Mutex("stock").Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		s := watching(t, &watch.Backend{Name: "eu", Client: eu},
			&watch.Backend{Name: "us", Client: client(t, endlessList{memlock.New()})})
		s.after("", "eu 1 held", "us listing", "Listing the locks in us", "!Nothing is stuck")
	})
}

func TestForceReleasesTheSelectedHolderInItsBackend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		eu := client(t, memlock.New())
		var tokens []string
		for i := range 30 {
			l, err := eu.With(pawl.Options{Holder: fmt.Sprint("worker-", i)}).Semaphore("pool", 30).Lock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			tokens = append(tokens, fmt.Sprint(l.Token()))
			time.Sleep(time.Second)
		}
		s := watching(t, &watch.Backend{Name: "redis-prod-eu", Client: eu},
			&watch.Backend{Name: "redis-prod-us", Client: client(t, memlock.New())})

		s.after("", "BACKEND", "  redis-prod-eu\n")
		s.after("b", "several holders", "!to confirm")
		s.after(strings.Repeat("j", 25), "holder >   worker-25")
		s.after("b", "Force-release pool in redis-prod-eu?", "Held by worker-25")
		s.after(tokens[25][len(tokens[25])-4:]+"\r", "Force-released pool in redis-prod-eu from worker-25", "worker-0 ×1 and 28 more")
	})
}

func TestFrozenScreenOffersNoForceReleaseInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memlock.New()
		if _, err := client(t, d.Share()).Mutex("stock").Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		s := watching(t, &watch.Backend{Name: "main", Client: client(t, d)})
		s.after("", "stock")
		s.after("fb", "FROZEN", "to confirm")
		d.Break(errors.New("connection refused"))
		s.after("\x1b", "FROZEN")
		s.after("b", "cannot be force-released", "!to confirm")
	})
}

func TestEndInAnOutageIsNotDated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memlock.New()
		lease, err := client(t, d.Share()).Mutex("stock").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		s := watching(t, &watch.Backend{Name: "main", Client: client(t, d)})
		time.Sleep(500 * time.Millisecond)
		s.after("", "stock")
		d.Break(errors.New("connection refused"))
		s.after("\r", "is not known")
		lease.Unlock()
		d.Break(nil)
		s.after("", "≥6 s  after 12:00:06, ended", "!released")
	})
}
