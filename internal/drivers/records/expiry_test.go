package records_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// process returns a client that has seen nothing of s, and does not clean up.
func process(t *testing.T, s records.Store, o records.Options) *pawl.Client {
	o.Retention = -1
	c, _ := open(t, s, o)
	return c
}

func storeOf(s *server, watch bool) records.Store {
	if watch {
		return watchingServer{s}
	}
	return s
}

// abandon acquires the name x, or joins its queue, and never sends another request.
func abandon(t *testing.T, d *records.Driver, kind driver.Kind, id string, ttl time.Duration) {
	p := must(d.Enter(t.Context(), driver.Request{Wait: true, Limit: 2, Notify: func(driver.Signal) {},
		Hold: driver.Hold{Kind: kind, Name: "x", ID: id, Permits: 1, TTL: ttl}}))
	if _, err := p.Try(t.Context(), 1); err != nil && !errors.Is(err, driver.ErrHeld) {
		t.Fatal(err)
	}
	d.Close()
}

func newDriver(t *testing.T, s records.Store) *records.Driver {
	_, d := open(t, s, records.Options{Retention: -1})
	return d
}

type lockFunc func(*pawl.Client, context.Context) (*pawl.Lease, error)

func lockMutex(c *pawl.Client, ctx context.Context) (*pawl.Lease, error) {
	return c.Mutex("x").Lock(ctx)
}

func campaign(c *pawl.Client, ctx context.Context) (*pawl.Lease, error) {
	return c.Election("x").Campaign(ctx, "")
}

func lockFivePermits(c *pawl.Client, ctx context.Context) (*pawl.Lease, error) {
	return c.Semaphore("x", 5).Weight(5).Lock(ctx)
}

var afterCrash = map[string]struct {
	dead driver.Kind
	lock lockFunc
}{
	"mutex":                   {driver.Exclusive, lockMutex},
	"election":                {driver.Leader, campaign},
	"mutex after a reader":    {driver.Read, lockMutex},
	"mutex after a leader":    {driver.Leader, lockMutex},
	"election after a mutex":  {driver.Exclusive, campaign},
	"semaphore that was less": {driver.Permits, lockFivePermits},
}

// A long wait does not trust the timestamps by which a hold has expired. It gets the lock when it has observed the
// expiry, or earlier if an operator force-releases the hold, which Inspect and List show for that purpose.
func TestExpiredHoldIsShownWhileItBlocksAWaiter(t *testing.T) {
	const ttl = time.Hour
	for name, c := range afterCrash {
		for _, forceAfter := range []time.Duration{3 * time.Second, ttl / 2, 2 * ttl} {
			t.Run(name+"/"+forceAfter.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, ctx := watchingServer{ahead(newMemory(), 0)}, t.Context()
					abandon(t, newDriver(t, s), c.dead, "dead:1", ttl)
					time.Sleep(ttl + time.Minute)
					if info := must(process(t, s, records.Options{}).Inspect(ctx, "x")); len(info.Holders) > 0 {
						t.Errorf("a hold that has expired and blocks nobody is shown: %v", info.Holders)
					}
					go func() {
						select {
						case <-time.After(forceAfter):
						case <-ctx.Done():
							return
						}
						operator := process(t, s, records.Options{})
						listed := 0
						for range process(t, s, records.Options{}).List(ctx, "") {
							listed++
						}
						if listed != 1 {
							t.Errorf("List shows %d names", listed)
						}
						for _, h := range must(operator.Inspect(ctx, "x")).Holders {
							if err := operator.Steal(ctx, "x", h); err != nil {
								t.Error(err)
							}
						}
					}()
					began := time.Now()
					l, err := c.lock(process(t, s, records.Options{}), ctx)
					if err != nil {
						t.Fatal(err)
					}
					defer l.Unlock()
					if took, want := time.Since(began), min(forceAfter, ttl); took < want {
						t.Errorf("VIOLATION: a long wait relied on timestamps, and ended after %v", took)
					} else if took > want+time.Second {
						t.Errorf("the wait took %v, not %v", took, want)
					}
				})
			})
		}
	}
}

func TestLiveHoldOfAnotherKindIsAMismatch(t *testing.T) {
	for _, by := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m, ctx := newMemory(), t.Context()
			l := must(process(t, ahead(m, 0), records.Options{}).Semaphore("x", 2).Lock(ctx))
			defer l.Unlock()
			limited, cancel := context.WithTimeout(ctx, 5*time.Minute)
			defer cancel()
			switch _, err := lockMutex(process(t, ahead(m, by), records.Options{}), limited); {
			case err == nil || l.Err() != nil:
				t.Errorf("VIOLATION: a clock that is %v ahead ended a live hold: %v, %v", by, err, l.Err())
			case !errors.Is(err, pawl.ErrMismatch):
				t.Errorf("with a clock that is %v ahead: %v", by, err)
			}
		})
	}
}

// Short-lived processes cannot observe the end of a minimum hold or of a result.
func TestMinimumHoldAndResultEndWithoutTimestamps(t *testing.T) {
	const window = 10 * time.Minute
	for name, run := range map[string]func(*pawl.Client, context.Context) (ran bool){
		"minimum hold": func(c *pawl.Client, ctx context.Context) bool {
			return c.With(pawl.Options{MinHold: window}).Mutex("x").TryDo(ctx, func(context.Context) error { return nil }) == nil
		},
		"result": func(c *pawl.Client, ctx context.Context) (ran bool) {
			return must(pawl.Once(ctx, c, "x", window, func(context.Context) (bool, error) {
				ran = true
				return true, nil
			})) && ran
		},
	} {
		for _, writerAhead := range []time.Duration{0, -time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				m := newMemory()
				runs := func(by time.Duration) bool {
					return run(process(t, ahead(m, by), records.Options{Skew: -1}), t.Context())
				}
				if !runs(writerAhead) {
					t.Fatalf("%s: the first run was refused", name)
				}
				time.Sleep(window - time.Second)
				if runs(0) || runs(24*time.Hour) {
					t.Errorf("VIOLATION: the %s ended early", name)
				}
				time.Sleep(10 * time.Second)
				if !runs(0) {
					t.Errorf("the %s has not ended", name)
				}
			})
		}
	}
}

func TestHoldOfAProcessThatSawClocksDisagreeExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const gap = 3 * time.Hour
		m, ctx := newMemory(), t.Context()
		s := ahead(m, gap)
		d := newDriver(t, s)
		must(d.Inspect(ctx, "x"))
		s.ahead = nil
		abandon(t, d, driver.Exclusive, "dead:1", time.Minute)
		if _, err := process(t, ahead(m, gap), records.Options{}).Mutex("x").TryLock(ctx); err == nil {
			t.Fatal("VIOLATION: the clock that the holder distrusts ended its hold")
		}
		time.Sleep(gap + time.Hour + 2*time.Minute)
		l, err := process(t, s, records.Options{}).Mutex("x").TryLock(ctx)
		if err != nil {
			t.Fatal(err)
		}
		l.Unlock()
	})
}

// foreignServer has a lock that another kind of client acquired and did not renew.
type foreignServer struct {
	*server
	foreign *records.Foreign
}

func (s foreignServer) Get(ctx context.Context, key string) (records.Object, error) {
	o, err := s.server.Get(ctx, key)
	if o.Version == "" {
		o.Foreign = s.foreign
	}
	return o, err
}

// A candidate that waits for a foreign leader writes nothing, so nobody can tell whether the hold blocks one.
func TestExpiredForeignHoldIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := foreignServer{ahead(newMemory(), 0),
			&records.Foreign{Holder: "pod", Renewal: "1", TTL: time.Hour, Expires: time.Now().Add(-time.Hour)}}
		if info := must(process(t, s, records.Options{}).Inspect(t.Context(), "x")); len(info.Holders) != 1 {
			t.Errorf("Inspect shows %v, but a campaign waits for an hour", info.Holders)
		}
	})
}
