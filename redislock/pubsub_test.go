package redislock_test

import (
	"bytes"
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// Only the subscription is lost. Waiters are notified to retry, and learn of the next release.
func TestWaitersAreNotifiedAfterALostSubscription(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d1, d2 := openRedisson(t, s.URL, nil), openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	for _, foreign := range []bool{false, true} {
		name := "orders" + strconv.FormatBool(foreign)
		var a *contender
		if foreign {
			java.mustLock(name)
		} else {
			a = newContender(t, d1, driver.Exclusive, name).get()
		}
		w := newContender(t, d2, driver.Exclusive, name)
		w.refused()
		drain(w)
		do(t, raw, "CLIENT", "KILL", "TYPE", "pubsub")
		w.notified().refused()
		drain(w)
		if foreign {
			java.unlock(name)
		} else {
			a.release()
		}
		w.notified().get().release()
	}
}

// A server user who may not subscribe, or publish to nobody: the driver polls.
func TestUserWithoutPubSubPolls(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	do(t, raw, "ACL", "SETUSER", "worker", "on", ">sesame", "~*", "+@all", "-subscribe", "-psubscribe", "-ssubscribe",
		"allchannels")
	d := locktest.Open(t, "redis://worker:sesame@"+s.Addr, nil)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Permits, driver.Leader} {
		a := newContender(t, d, kind, kind.String()).get()
		w := newContender(t, d, kind, kind.String())
		if held := w.refused(); held.Again <= 0 || held.Again > time.Second {
			t.Errorf("%s: a waiter without messages should retry after %v", kind, held.Again)
		}
		a.release()
		w.acquireEventually().release()
	}
}

func TestWatchReportsChanges(t *testing.T) {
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

// A user who may neither publish nor subscribe has everything; waiters poll.
func TestConformanceWithoutMessages(t *testing.T) {
	t.Parallel()
	_, url := limited(t, "-@pubsub", "resetchannels")
	drivertest.Run(t, drivertest.Harness{
		Open:        func(t testing.TB) driver.Driver { return locktest.Open(t, url, quiet(nil)) },
		Kinds:       testkit.AllKinds,
		MinTTL:      time.Second,
		WriterFirst: true,
		Polls:       true,
	})
}

// The driver says why there are no messages, and logs it once.
func TestDriverSaysWhyItHasNoMessages(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rules []string
		opts  redislock.Options
		why   string // "": there are
	}{
		{},
		{rules: []string{"-subscribe"}, why: "subscribe"},
		{rules: []string{"-publish"}, why: "publish"},
		{rules: []string{"resetchannels"}, why: "channel"},
		{opts: redislock.Options{NoMessages: true}, why: "Options"},
	} {
		t.Run(strings.Join(append(c.rules, c.why), " "), func(t *testing.T) {
			t.Parallel()
			_, url := limited(t, c.rules...)
			var log lines
			c.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
			d := locktest.Open(t, url, &c.opts)
			for range 2 {
				a := newContender(t, d, driver.Exclusive, "orders").get()
				w := newContender(t, d, driver.Exclusive, "orders")
				w.refused()
				a.release()
				w.acquireEventually().release()
			}
			want := 0
			if c.why == "" {
				if err := d.Deaf(); err != nil {
					t.Error(err)
				}
			} else {
				testkit.Eventually(t, "it is noticed", func() bool {
					return d.Deaf() != nil && strings.Contains(d.Deaf().Error(), c.why)
				})
				if c.why != "Options" {
					want = 1
				}
			}
			testkit.Eventually(t, "a line in the log", func() bool { return log.count() >= want })
			if log.count() != want {
				t.Errorf("%d lines were logged, want %d:\n%s", log.count(), want, &log)
			}
		})
	}
}

// lines is a log.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *lines) count() int { return strings.Count(l.String(), "level=WARN") }
