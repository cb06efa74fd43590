package records_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/task"
)

// twoStepServer checks the condition of a delete, calls between, and then removes whatever version is there.
type twoStepServer struct {
	*server
	between func() error
}

func (twoStepServer) PrepareDelete(context.Context) error { return nil }

func (s twoStepServer) Delete(ctx context.Context, key string, old records.Object) error {
	if o, err := s.Get(ctx, key); err != nil || o.Version != old.Version {
		return cmp.Or(err, records.ErrConflict)
	}
	if err := s.between(); err != nil {
		return err
	}
	s.set(key, nil)
	return nil
}

// sweepUnused uses the name x, and sweeps it an hour later on a twoStepServer.
func sweepUnused(t *testing.T, c *pawl.Client, m *memory, between func() error) (deleted int, err error) {
	must(c.Mutex("x").Lock(t.Context())).Unlock()
	time.Sleep(time.Hour)
	d := records.New(twoStepServer{ahead(m, 0), between}, records.Options{Retention: -1, Logger: slog.New(slog.DiscardHandler)})
	defer d.Close()
	return d.Sweep(t.Context())
}

func TestSweepSparesALockThatIsAcquiredDuringTheDelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMemory(), t.Context()
		c, _ := open(t, ahead(m, 0), records.Options{Retention: -1})
		acquired := make(chan *pawl.Lease, 1)
		deleted, err := sweepUnused(t, c, m, func() error {
			go func() {
				l, err := c.Semaphore("x", 1).TryLock(ctx)
				if err != nil {
					t.Errorf("a TryLock of another kind during the delete: %v", err)
				}
				acquired <- l
			}()
			time.Sleep(100 * time.Millisecond)
			return nil
		})
		if deleted != 1 || err != nil {
			t.Errorf("Sweep: %d, %v", deleted, err)
		}
		l := <-acquired
		defer l.Unlock()
		other, _ := open(t, ahead(m, 0), records.Options{Retention: -1})
		if second, err := other.Semaphore("x", 1).TryLock(ctx); err == nil {
			second.Unlock()
			t.Error("VIOLATION: two holders after a sweep")
		}
	})
}

func TestFailedDeleteLeavesTheNameUsable(t *testing.T) {
	for failure, blocked := range map[error]time.Duration{records.ErrConflict: 0, errors.New("no response"): 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			m := newMemory()
			c, _ := open(t, ahead(m, 0), records.Options{Retention: -1})
			sweepUnused(t, c, m, func() error { return failure })
			time.Sleep(blocked)
			began := time.Now()
			next, _ := open(t, ahead(m, 0), records.Options{Retention: -1})
			must(next.Election("x").Campaign(t.Context(), "")).Unlock()
			if took := time.Since(began); took > 0 {
				t.Errorf("%v after %q, a campaign took %v", blocked, failure, took)
			}
		})
	}
}

func TestCloseFinishesADelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		c, _ := open(t, ahead(m, 0), records.Options{Retention: -1})
		must(c.Mutex("x").Lock(t.Context())).Unlock()
		time.Sleep(time.Hour)
		_, d := open(t, twoStepServer{distant(m, 40*time.Millisecond), func() error { return nil }}, records.Options{Retention: -1})
		go d.Sweep(t.Context())
		for unused := string(m.get("x")); string(m.get("x")) == unused; {
			time.Sleep(time.Millisecond)
		}
		d.Close()
		if left := m.get("x"); left != nil {
			t.Errorf("Close has left %s", left)
		}
	})
}

// unreadableServer fails every read of the key "a".
type unreadableServer struct {
	*server
	err error
}

func (s unreadableServer) Get(ctx context.Context, key string) (records.Object, error) {
	if key == "a" {
		return records.Object{}, s.err
	}
	return s.server.Get(ctx, key)
}

func TestUnreadableObjectEndsNoSweepOrListing(t *testing.T) {
	failures := map[error]error{records.ErrNotARecord: nil, driver.ErrDenied: driver.ErrDenied,
		driver.ErrInvalid: driver.ErrInvalid, errors.New("internal error"): driver.ErrNotDone}
	for failure, want := range failures {
		synctest.Test(t, func(t *testing.T) {
			m, ctx := newMemory(), t.Context()
			m.set("a", []byte("the application's"))
			c, d := open(t, unreadableServer{ahead(m, 0), failure}, records.Options{Retention: -1})
			abandon(t, newDriver(t, ahead(m, 0)), driver.Exclusive, "dead:1", time.Minute)
			must(c.Mutex("unused").Lock(ctx)).Unlock()
			defer must(c.Mutex("held").Lock(ctx)).Unlock()
			for range 2 {
				time.Sleep(20 * time.Minute)
				if _, err := d.Sweep(ctx); !errors.Is(err, want) {
					t.Errorf("Sweep: %v, want %v", err, want)
				}
			}
			if keys := m.keys(); !slices.Equal(keys, []string{"a", "held"}) {
				t.Errorf("left after cleanup: %v", keys)
			}
			var names []string
			var last error
			for r, err := range d.List(ctx, "") {
				names = append(names, r.Name)
				last = err
			}
			if names[0] != "held" || !errors.Is(last, want) {
				t.Errorf("List: %q and %v, want the held lock and %v", names, last, want)
			}
		})
	}
}

// protectingServer denies the delete of the key "a".
type protectingServer struct{ *server }

func (s protectingServer) Delete(ctx context.Context, key string, old records.Object) error {
	if key == "a" {
		return driver.ErrDenied
	}
	time.Sleep(time.Millisecond)
	return s.server.Delete(ctx, key, old)
}

func TestRefusedDeleteEndsNoSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		c, d := open(t, protectingServer{ahead(m, 0)}, records.Options{Retention: -1})
		for name := 'a'; name <= 'z'; name++ {
			must(c.Mutex(string(name)).Lock(t.Context())).Unlock()
		}
		time.Sleep(time.Hour)
		if n, err := d.Sweep(t.Context()); n != 25 || !errors.Is(err, driver.ErrDenied) {
			t.Errorf("Sweep: %d, %v, want all but one and the denial", n, err)
		}
	})
}

// undeletableServer fails every delete.
type undeletableServer struct {
	*server
	err error
}

func (s undeletableServer) Delete(context.Context, string, records.Object) error { return s.err }

// cleanupWarnings counts the lines of a log that are about cleanup.
type cleanupWarnings struct{ atomic.Int64 }

func (w *cleanupWarnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "accumulate") {
		w.Add(1)
	}
	return len(line), nil
}

func TestCleanupThatKeepsFailingIsLoggedOnce(t *testing.T) {
	for _, failure := range []error{driver.ErrDenied, driver.ErrInvalid, errors.ErrUnsupported, errors.New("internal error")} {
		synctest.Test(t, func(t *testing.T) {
			var warnings cleanupWarnings
			d := records.New(undeletableServer{ahead(newMemory(), 0), failure},
				records.Options{Logger: slog.New(slog.NewTextHandler(&warnings, nil))})
			defer d.Close()
			c := pawl.New(d)
			defer c.Close()
			must(c.Mutex("x").Lock(t.Context())).Unlock()
			time.Sleep(4 * time.Hour)
			if n := warnings.Load(); n != 1 {
				t.Errorf("%v: %d warnings, want 1", failure, n)
			}
		})
	}
}

// runShortProcesses lets 400 drivers in turn create a record and close. With odds of 1 in 16, the chance that none
// sweeps is below 1e-11.
func runShortProcesses(s records.Store, log io.Writer, m *memory) {
	for range 400 {
		d := records.New(s, records.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
		c := pawl.New(d)
		must(c.Mutex("order-2").Lock(context.Background())).Unlock()
		c.Close()
		m.set("order-2", nil)
	}
}

func TestShortLivedDriverLogsAFailedCleanup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		c, _ := open(t, ahead(m, 0), records.Options{Retention: -1})
		must(c.Mutex("order-1").Lock(t.Context())).Unlock()
		time.Sleep(time.Hour)
		var warnings cleanupWarnings
		runShortProcesses(undeletableServer{ahead(m, 0), errors.New("internal error")}, &warnings, m)
		if warnings.Load() == 0 {
			t.Error("no warning")
		}
	})
}

// seekingServer can begin a listing at a key, unless it refuses to.
type seekingServer struct {
	*server
	refusal error
}

func (s seekingServer) ListAfter(ctx context.Context, keyPrefix, after string) iter.Seq2[records.Entry, error] {
	return func(yield func(records.Entry, error) bool) {
		if s.refusal != nil {
			yield(records.Entry{}, s.refusal)
			return
		}
		for entry, err := range s.List(ctx, keyPrefix) {
			if (err != nil || entry.Key > after) && !yield(entry, err) {
				return
			}
		}
	}
}

func TestShortSweepsReachEveryUnusedRecord(t *testing.T) {
	for name, c := range map[string]struct {
		unused  string
		others  int // objects before "order", which take longer to read than Close waits
		refusal error
	}{
		"behind many others":          {"order-3", 64, nil},
		"before the written key":      {"cart-1", 0, nil},
		"on a server that can't seek": {"order-3", 0, driver.ErrInvalid},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newMemory()
			client, _ := open(t, ahead(m, 0), records.Options{Retention: -1})
			must(client.Mutex(c.unused).Lock(t.Context())).Unlock()
			for i := range c.others {
				m.set(fmt.Sprint("a", i), []byte("{}"))
			}
			time.Sleep(time.Hour)
			slow := &server{memory: m, intercept: func(ctx context.Context, verb string, send func() error) error {
				if verb == "get" && !task.Sleep(ctx, 250*time.Millisecond) {
					return ctx.Err()
				}
				return send()
			}}
			runShortProcesses(seekingServer{slow, c.refusal}, io.Discard, m)
			if m.get(c.unused) != nil {
				t.Errorf("%s: the record is left", name)
			}
		})
	}
}

// silentDeleteServer deletes in two steps, and never responds to a delete.
type silentDeleteServer struct {
	*server
	prepareErr error
	deletes    int
}

func (s *silentDeleteServer) PrepareDelete(context.Context) error { return s.prepareErr }

func (s *silentDeleteServer) Delete(ctx context.Context, _ string, _ records.Object) error {
	s.deletes++
	<-ctx.Done()
	return ctx.Err()
}

func TestNameStaysHeldWhileADeleteMayStillArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &silentDeleteServer{server: ahead(newMemory(), 0)}
		d := newDriver(t, s)
		use(t, d, driver.Exclusive, 0)
		time.Sleep(time.Hour)
		if _, err := d.Sweep(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Sweep returned %v", err)
		}
		abandoned := time.Now()
		acquire(t, newDriver(t, s), driver.Exclusive, "a:1", time.Minute)
		if after := time.Since(abandoned); after < 5*time.Second {
			t.Errorf("VIOLATION: the name is acquired %v after a delete with an unknown outcome", after)
		}
	})
}

func TestTwoStepDeleteIsNotSentAfterAFailedPreparation(t *testing.T) {
	wantNoDelete := func(t *testing.T, s *silentDeleteServer, want error) {
		use(t, newDriver(t, ahead(s.memory, 0)), driver.Exclusive, 0)
		time.Sleep(time.Hour)
		_, err := newDriver(t, s).Sweep(t.Context())
		if s.deletes > 0 || !errors.Is(err, want) {
			t.Errorf("VIOLATION: Sweep sent %d deletes and returned %v, want none and %v", s.deletes, err, want)
		}
	}
	scenario(t, "the server ignores conditions", func(t *testing.T, m *memory) {
		wantNoDelete(t, &silentDeleteServer{server: ahead(m, 0), prepareErr: errors.ErrUnsupported}, errors.ErrUnsupported)
	})
	scenario(t, "the name is in use again", func(t *testing.T, m *memory) {
		s := interceptPuts(m, func(context.Context, func() error) error { return records.ErrConflict })
		wantNoDelete(t, &silentDeleteServer{server: s}, nil)
	})
}
