package records_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

const day = 24 * time.Hour

// The rival's server is ahead of the holder's by the whole skew, and the rounding of timestamps to seconds favours the
// rival. This machine's clock is far ahead of both, so it protects nothing.
func TestHoldLastsToItsEndWithinTheSkew(t *testing.T) {
	const ttl = time.Minute + time.Second/2
	mutex := func(t *testing.T, d *records.Driver) { acquire(t, d, driver.Exclusive, "a:1", ttl) }
	leader := func(t *testing.T, d *records.Driver) { acquire(t, d, driver.Leader, "a:1", ttl) }
	minimumHold := func(t *testing.T, d *records.Driver) { use(t, d, driver.Exclusive, ttl) }
	for name, c := range map[string]struct {
		hold  func(*testing.T, *records.Driver)
		rival func(*testing.T, records.Store) *records.Driver
	}{
		"mutex":                           {mutex, newDriver},
		"leader":                          {leader, newDriver},
		"minimum hold":                    {minimumHold, newDriver},
		"minimum hold without timestamps": {minimumHold, withoutTimestamps},
	} {
		scenario(t, name, func(t *testing.T, m *memory) {
			time.Sleep(time.Second - time.Millisecond)
			c.hold(t, newDriver(t, ahead(m, -day)))
			s := ahead(m, -day+records.DefaultSkew)
			time.Sleep(ttl - time.Millisecond)
			wantRefused(t, c.rival(t, s), driver.Exclusive)
			time.Sleep(time.Second)
			acquire(t, c.rival(t, s), driver.Exclusive, "b:1", ttl)
		})
	}
}

func TestElectionDoesNotRelyOnTheServersClock(t *testing.T) {
	scenario(t, "a mutex meets a leader", func(t *testing.T, m *memory) {
		acquire(t, newDriver(t, ahead(m, 0)), driver.Leader, "a:1", time.Minute)
		wantRefused(t, newDriver(t, ahead(m, day)), driver.Exclusive)
	})
	scenario(t, "a candidate meets a leader", func(t *testing.T, m *memory) {
		acquire(t, newDriver(t, ahead(m, -day)), driver.Leader, "a:1", time.Minute)
		wantRefused(t, newDriver(t, ahead(m, 0)), driver.Leader)
	})
	scenario(t, "a candidate meets a minimum hold", func(t *testing.T, m *memory) {
		use(t, newDriver(t, ahead(m, -day)), driver.Leader, time.Minute)
		wantRefused(t, newDriver(t, ahead(m, 0)), driver.Leader)
	})
}

// The rival's server and this machine agree that the hold expired a day ago.
func TestTimestampsEndNoHoldAgainstOtherEvidence(t *testing.T) {
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Leader} {
		hold := func(t *testing.T, m *memory) { acquire(t, newDriver(t, ahead(m, -day)), kind, "a:1", time.Minute) }
		scenario(t, kind.String()+"/the holder has switched them off", func(t *testing.T, m *memory) {
			acquire(t, withoutTimestamps(t, ahead(m, -day)), kind, "a:1", time.Minute)
			wantRefused(t, newDriver(t, ahead(m, 0)), driver.Exclusive)
		})
		scenario(t, kind.String()+"/the rival has switched them off", func(t *testing.T, m *memory) {
			hold(t, m)
			wantRefused(t, withoutTimestamps(t, ahead(m, 0)), driver.Exclusive)
		})
		scenario(t, kind.String()+"/the name was free less than a TTL ago", func(t *testing.T, m *memory) {
			rival := newDriver(t, ahead(m, 0))
			must(rival.Inspect(t.Context(), "x"))
			hold(t, m)
			wantRefused(t, rival, driver.Exclusive)
			time.Sleep(time.Minute)
			wantRefused(t, rival, driver.Exclusive)
		})
		scenario(t, kind.String()+"/the clock has jumped", func(t *testing.T, m *memory) {
			hold(t, m)
			s := ahead(m, 0)
			rival := newDriver(t, s)
			readClocks(t, rival, s, -day, 0)
			wantRefused(t, rival, driver.Exclusive)
		})
		scenario(t, kind.String()+"/another record is from the future", func(t *testing.T, m *memory) {
			hold(t, m)
			check(t, newDriver(t, ahead(m, day)).PutResult(t.Context(), "y", []byte("1"), time.Minute))
			rival := newDriver(t, ahead(m, 0))
			must(rival.Inspect(t.Context(), "y"))
			wantRefused(t, rival, driver.Exclusive)
		})
	}
}

// At its last attempt, the waiter with a deadline can no longer outwait the holder.
func TestLongWaitNeverTurnsToTimestamps(t *testing.T) {
	for name, wait := range map[string]time.Duration{"without a deadline": 0, "with a deadline": 90 * time.Second} {
		scenario(t, name, func(t *testing.T, m *memory) {
			holder := newDriver(t, ahead(m, 0))
			h := acquire(t, holder, driver.Exclusive, "a:1", time.Minute)
			r := requestFor(driver.Exclusive, "b:1", time.Minute)
			r.Wait = true
			if wait > 0 {
				r.Deadline = driver.Now().Add(wait)
			}
			p := must(newDriver(t, ahead(m, 30*time.Minute)).Enter(t.Context(), r))
			wantHeld := func() {
				t.Helper()
				if _, err := p.Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
					t.Fatalf("VIOLATION: a request for a held lock returned %v", err)
				}
			}
			before := m.get("x")
			wantHeld()
			m.set("x", before) // Otherwise the waiter's write would show the holder that the clocks disagree.
			time.Sleep(40 * time.Second)
			check(t, renew(t, holder, h))
			time.Sleep(30 * time.Second)
			wantHeld()
		})
	}
}

func TestStoredExpiryAllowsForTheClocksThatItsWriterCanSee(t *testing.T) {
	scenario(t, "a clock that went back twice", func(t *testing.T, m *memory) {
		const first = day + 10*time.Minute
		s := ahead(m, 0)
		holder := newDriver(t, s)
		readClocks(t, holder, s, first, day, 0)
		acquire(t, holder, driver.Exclusive, "a:1", time.Minute)
		wantRefused(t, newDriver(t, ahead(m, first)), driver.Exclusive)
	})
	scenario(t, "a clock that jumped since the last request", func(t *testing.T, m *memory) {
		s := ahead(m, 0)
		holder := newDriver(t, s)
		h := acquire(t, holder, driver.Exclusive, "a:1", time.Hour)
		time.Sleep(2 * time.Minute)
		s.ahead = func() time.Duration { return day }
		check(t, renew(t, holder, h))
		wantRefused(t, newDriver(t, s), driver.Exclusive)
	})
	scenario(t, "a clock that only the rival trusts", func(t *testing.T, m *memory) {
		use(t, withoutTimestamps(t, ahead(m, day)), driver.Exclusive, time.Minute)
		wantRefused(t, newDriver(t, ahead(m, day)), driver.Exclusive)
	})
	scenario(t, "a clock that only reads report", func(t *testing.T, m *memory) {
		s := editingServer{server: ahead(m, 0), onPut: func(o *records.Object, _ *records.Summary) { o.Now = time.Time{} }}
		holder := newDriver(t, s)
		check(t, renew(t, holder, acquire(t, holder, driver.Exclusive, "a:1", time.Minute)))
		wantRefused(t, newDriver(t, s), driver.Exclusive)
		time.Sleep(2 * time.Minute)
		acquire(t, newDriver(t, s), driver.Exclusive, "b:1", time.Minute)
	})
}

func TestAttachUnderAClockThatIsAheadShortensNoHold(t *testing.T) {
	attach := func(t *testing.T, m *memory) {
		must(newDriver(t, ahead(m, 50*time.Minute)).Attach(t.Context(), requestFor(driver.Read, "a:1", time.Second)))
	}
	scenario(t, "its own", func(t *testing.T, m *memory) {
		acquire(t, newDriver(t, ahead(m, 0)), driver.Read, "a:1", time.Hour)
		attach(t, m)
		rival := newDriver(t, ahead(m, 0))
		wantRefused(t, rival, driver.Write)
		time.Sleep(time.Hour)
		wantRefused(t, rival, driver.Write)
	})
	scenario(t, "another reader's", func(t *testing.T, m *memory) {
		holder := newDriver(t, ahead(m, 0))
		acquire(t, holder, driver.Read, "a:1", time.Hour)
		other := acquire(t, holder, driver.Read, "a:2", time.Minute)
		attach(t, m)
		if err := renew(t, holder, other); err != nil {
			t.Errorf("VIOLATION: the hold has ended early: %v", err)
		}
	})
}
