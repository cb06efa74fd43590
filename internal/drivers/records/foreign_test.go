package records_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// withForeign returns a server on which another kind of client has written f.
func withForeign(s *server, f *records.Foreign) editingServer {
	return editingServer{server: s, onGet: func(o *records.Object) { o.Foreign = f }}
}

func TestForeignHolderExcludesWhileItRenews(t *testing.T) {
	for name, ttl := range map[string]time.Duration{"with a TTL": time.Second, "without a TTL": 0} {
		scenario(t, name, func(t *testing.T, m *memory) {
			f := &records.Foreign{Holder: "pod", TTL: ttl}
			d := newDriver(t, withForeign(ahead(m, 0), f))
			for i := range 10 {
				f.Renewal = fmt.Sprint(i / 2)
				_, err := try(t.Context(), d, requestFor(driver.Exclusive, "a:1", time.Minute))
				if !errors.Is(err, driver.ErrHeld) {
					t.Fatalf("VIOLATION: request %d returned %v", i, err)
				}
				time.Sleep(400 * time.Millisecond)
			}
		})
	}
}

func TestForeignHoldCanOnlyBeForceReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMemory(), t.Context()
		d := newDriver(t, foreignServer{ahead(m, 0), &records.Foreign{Holder: "pod", Renewal: "1", TTL: time.Hour}})
		r := requestFor(driver.Leader, must(d.Inspect(ctx, "x")).Holds[0].ID, time.Minute)
		errs := map[string]error{}
		_, errs["Attach"] = d.Attach(ctx, r)
		errs["Renew"] = renew(t, d, r.Hold)
		errs["Raise"] = d.Raise(ctx, r.Hold, 1)
		for method, err := range errs {
			if !errors.Is(err, driver.ErrNotHeld) {
				t.Errorf("VIOLATION: %s returned %v", method, err)
			}
		}
		wantRefused(t, d, driver.Leader)
		check(t, d.Release(ctx, r.Hold, driver.End{Keep: time.Hour}))
		acquire(t, d, driver.Leader, "a:1", time.Minute)
	})
}

func TestHoldIsLostOnceAForeignClientHasHadTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := ahead(newMemory(), 0)
		h := acquire(t, newDriver(t, s), driver.Leader, "a:1", time.Minute)
		released := withForeign(s, &records.Foreign{})
		if err := renew(t, newDriver(t, released), h); !errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("VIOLATION: the renewal returned %v", err)
		}
	})
}

func TestForeignClientsSeeTheLongestHoldAndItsRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var shownUntil time.Time
		d := newDriver(t, editingServer{server: ahead(newMemory(), 0), onPut: func(_ *records.Object, s *records.Summary) {
			if s != nil {
				shownUntil = time.Now().Add(s.Remaining)
			}
		}})
		longest := acquire(t, d, driver.Read, "a:1", time.Hour)
		acquire(t, d, driver.Read, "a:2", time.Minute)
		time.Sleep(time.Second)
		check(t, renew(t, d, longest))
		if left := time.Until(shownUntil); left < time.Hour {
			t.Errorf("VIOLATION: other clients see a hold of an hour end in %v", left)
		}
	})
}

// The request relied on timestamps, and its write was lost. Leave must write, but has not observed the hold to expire.
func TestLeaveDoesNotReleaseAForeignHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lossy := interceptPuts(newMemory(), func(context.Context, func() error) error { return io.ErrUnexpectedEOF })
		s := withForeign(lossy, &records.Foreign{Holder: "pod", Renewal: "1", TTL: time.Hour, Expires: time.Now().Add(-day)})
		var shown *records.Summary
		s.onPut = func(_ *records.Object, summary *records.Summary) { shown = summary }
		p := must(newDriver(t, s).Enter(t.Context(), requestFor(driver.Exclusive, "a:1", time.Minute)))
		if _, err := p.Try(t.Context(), 1); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("Try returned %v", err)
		}
		lossy.intercept = nil
		check(t, p.Leave(t.Context()))
		if shown != nil {
			t.Errorf("VIOLATION: the foreign holder is replaced with %+v", shown)
		}
	})
}
