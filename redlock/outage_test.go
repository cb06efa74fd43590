package redlock_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

// Each request with an unknown outcome is kept for a TTL, with goroutines that retry its cleanup. So their number must
// not grow with the length of an outage.
func TestRequestsDoNotPileUpInAnOutage(t *testing.T) {
	const calls, interval = 600, 10 * time.Millisecond
	faults := map[string]func(context.Context){
		"silent":    func(ctx context.Context) { <-ctx.Done() },
		"resetting": func(context.Context) {},
	}
	for name, fault := range faults {
		for down := 1; down <= 2; down++ {
			t.Run(fmt.Sprintf("%d of 3 %s", down, name), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					c, wires := backends(3).client(t, equidistant)
					var over atomic.Bool
					var unanswered atomic.Int32
					for _, w := range wires[:down] {
						w.Faulty = testkit.WithFault(w.Driver, func(ctx context.Context, c testkit.Call) error {
							if over.Load() {
								return w.fault(ctx, c)
							}
							if c.Method == "Try" && w == wires[0] {
								unanswered.Add(1)
							}
							fault(ctx)
							return errCut
						})
					}
					var wg sync.WaitGroup
					for i := range calls {
						wg.Go(func() {
							began := time.Now()
							err := c.Mutex(fmt.Sprint(i)).TryDo(t.Context(), nothing)
							if took := time.Since(began); took > 2*time.Second || (err == nil) != (down == 1) {
								t.Errorf("call %d returned %v after %v", i, err, took)
							}
						})
						time.Sleep(interval)
					}
					wg.Wait()
					if n := unanswered.Load(); n > calls/3 {
						t.Errorf("%d calls left %d requests to be cleaned up at one member", calls, n)
					}
					over.Store(true)
					time.Sleep(time.Second)
					wires[2].set(refusing)
					if err := c.Mutex("n").TryDo(t.Context(), nothing); err != nil {
						t.Errorf("a second after the outage: %v", err)
					}
				})
			})
		}
	}
}

// slowToClose is a member whose Close waits for a silent server.
type slowToClose struct{ *memlock.Driver }

func (s slowToClose) Close() error {
	time.Sleep(time.Second)
	return s.Driver.Close()
}

func TestCloseWaitsForAllMembersAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var members []driver.Driver
		for _, m := range backends(5) {
			members = append(members, slowToClose{m})
		}
		began := time.Now()
		if err := redlock.New(members, nil).Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}

// busy makes a member respond to renewals only, as one does whose other requests wait in a long queue.
func busy(w *wire, from time.Time) {
	w.Faulty = testkit.WithFault(w.Driver, func(ctx context.Context, c testkit.Call) error {
		if c.Method == "Renew" || time.Now().Before(from) {
			return w.fault(ctx, c)
		}
		<-ctx.Done()
		return errCut
	})
}

func TestRenewalsDoNotWaitForAcquisitions(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, wires := backends(3).client(t, equidistant)
		for _, w := range wires {
			busy(w, time.Now().Add(time.Second))
		}
		l := mustLock(t, c.With(pawl.Options{TTL: 3 * time.Second}))
		time.Sleep(time.Second)
		var wg sync.WaitGroup
		for i := range 300 {
			wg.Go(func() { c.Mutex(fmt.Sprint(i)).TryDo(t.Context(), nothing) })
			time.Sleep(20 * time.Millisecond)
		}
		wg.Wait()
		if err := l.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestRenewalsDoNotWaitForTheReleaseOfExpiredHolds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d, wires := backends(3).process(t, nil)
		for _, w := range wires {
			busy(w, time.Now().Add(time.Second))
		}
		var hs []driver.Hold
		for i := range 20 {
			h, _ := get(t, d, func(r *driver.Request) { r.Name, r.TTL = fmt.Sprint(i), ttl/2 })
			hs = append(hs, h)
		}
		valid, _ := get(t, d)
		time.Sleep(ttl / 2)
		began := time.Now()
		errs := d.Renew(t.Context(), append(hs, valid))
		wantIs(t, "an expired hold", errs[0], driver.ErrNotHeld)
		if took := time.Since(began); errs[len(hs)] != nil || took > 0 {
			t.Errorf("the renewal of the valid hold returned %v after %v", errs[len(hs)], took)
		}
	})
}
