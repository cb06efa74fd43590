package records_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// losing returns a server, and a function that makes all writes conflict for a time.
func losing() (s *server, conflictFor func(time.Duration)) {
	var contended atomic.Bool
	s = &server{memory: newMemory(), intercept: func(ctx context.Context, verb string, send func() error) error {
		err := records.ErrConflict
		if verb != "put" || !contended.Load() {
			err = send()
		}
		task.Sleep(ctx, 10*time.Millisecond)
		return cmp.Or(ctx.Err(), err)
	}}
	return s, func(d time.Duration) {
		contended.Store(true)
		time.AfterFunc(d, func() { contended.Store(false) })
	}
}

// A Lock spends its TTL, or nearly all of it, behind a request of its own process that loses conflicts. That is no outage.
func TestLockBehindAContendedRequest(t *testing.T) {
	for d := 600 * time.Millisecond; d < 1100*time.Millisecond; d += 2 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			s, conflictFor := losing()
			c, _ := open(t, s, records.Options{})
			defer must(c.RWMutex("x").RLock(t.Context())).Unlock()
			ahead := must(c.With(pawl.Options{TTL: time.Minute}).RWMutex("x").RLock(t.Context()))
			conflictFor(d)
			go ahead.Unlock()
			synctest.Wait()

			if err := c.With(pawl.Options{TTL: time.Second}).RWMutex("x").RLocker().Do(t.Context(), noWork); err != nil {
				t.Errorf("after conflicts for %v: %v", d, err)
			}
		})
	}
}

func TestTryLockOutlastsASecondOfConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, conflictFor := losing()
		c, _ := open(t, s, records.Options{})
		conflictFor(1100 * time.Millisecond)
		l, err := c.Mutex("x").TryLock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		l.Unlock()
	})
}

// A Lock that loses conflicts waits as if the name were held. A TryLock behind it may say so only if that is true.
func TestTryLockBehindAContendedLock(t *testing.T) {
	cases := map[string]struct {
		held, writes       bool
		conflicts, timeout time.Duration
		want               error
	}{
		"free":           {conflicts: 1200 * time.Millisecond, timeout: time.Minute},
		"held":           {held: true, conflicts: 1200 * time.Millisecond, timeout: time.Minute, want: pawl.ErrHeld},
		"short deadline": {conflicts: 4 * time.Second, timeout: time.Second, want: pawl.ErrUnavailable},
		"writer":         {writes: true, conflicts: 4 * time.Second, timeout: time.Minute, want: pawl.ErrUnavailable},
	}
	for name, c := range cases {
		test := func(t *testing.T) {
			s, conflictFor := losing()
			if c.held {
				writer, _ := open(t, ahead(s.memory, 0), records.Options{})
				defer must(writer.RWMutex("x").Lock(t.Context())).Unlock()
			}
			client, _ := open(t, s, records.Options{})
			lock := client.With(pawl.Options{TTL: time.Second}).RWMutex("x")
			conflictFor(c.conflicts)
			go lock.RLocker().Do(t.Context(), noWork)
			time.Sleep(200 * time.Millisecond)

			try := lock.RLocker().TryDo
			if c.writes {
				try = lock.TryDo
			}
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			if err := try(ctx, noWork); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			time.Sleep(c.conflicts)
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
	}
}

// The process has a read hold that no new reader may join, and the request of such a reader loses conflicts.
func TestWritersTryLockKnowsOfALocalReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, conflictFor := losing()
		c, _ := open(t, s, records.Options{})
		defer must(c.With(pawl.Options{TTL: time.Minute}).RWMutex("x").RLock(t.Context())).Unlock()
		lock := c.With(pawl.Options{TTL: time.Second}).RWMutex("x")
		conflictFor(4 * time.Second)
		go lock.RLocker().Do(t.Context(), noWork)
		time.Sleep(200 * time.Millisecond)

		if err := lock.TryDo(t.Context(), noWork); !errors.Is(err, pawl.ErrHeld) {
			t.Errorf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
		}
		time.Sleep(4 * time.Second) // for the end of the conflicts
	})
}

// Each acquisition pauses once beside holds that have little time left. Together they take longer than one request may.
func TestTryBehindRequestsThatPause(t *testing.T) {
	const roundTrip = 40 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		for range 3 {
			holder, _ := open(t, &server{memory: m}, records.Options{})
			defer must(holder.With(pawl.Options{TTL: 10 * time.Second}).RWMutex("x").RLock(t.Context())).Unlock()
		}
		_, d := open(t, steady(m, roundTrip, roundTrip), records.Options{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var callers sync.WaitGroup
		for i := range 4 {
			callers.Go(func() {
				r := driver.Request{Notify: func(driver.Signal) {},
					Hold: driver.Hold{Kind: driver.Read, Name: "x", ID: fmt.Sprint("c:", i), Permits: 1, TTL: time.Minute}}
				if _, err := must(d.Enter(ctx, r)).Try(ctx, 1); err != nil && !errors.Is(err, driverkit.ErrContended) {
					t.Errorf("a server that responds to every request: %v", err)
				}
			})
		}
		callers.Wait()
	})
}
