package records_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// Holds with a short TTL always look more urgent than one with a long TTL, however promptly they are renewed.
func TestRenewalBesideShorterTTLs(t *testing.T) {
	const (
		others      = 8
		short, long = time.Second, 3 * time.Second
		roundTrip   = short / 200
	)
	test := func(t *testing.T) {
		m := newMemory()
		read := func(ttl time.Duration) *pawl.Lease {
			c, _ := open(t, steady(m, roundTrip, roundTrip), records.Options{})
			return must(c.With(pawl.Options{TTL: ttl}).RWMutex("x").RLock(t.Context()))
		}
		leases := []*pawl.Lease{read(long)}
		for range others {
			time.Sleep(short/3/others - 2*roundTrip) // spreads their renewals evenly
			leases = append(leases, read(short))
		}
		time.Sleep(10 * long)
		for i, l := range leases {
			if err := l.Unlock(); err != nil {
				t.Errorf("reader %d: %v", i, err)
			}
		}
	}
	for range 6 { // The phases of the renewals are random.
		synctest.Test(t, test)
	}
}

// A hold that was renewed more recently than the request's own is not losing its conflicts, however little time it has.
func TestRenewalDoesNotYieldToOnePunctualHolder(t *testing.T) {
	const roundTrip = 10 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		_, d := open(t, steady(m, roundTrip, roundTrip), records.Options{})
		r := driver.Request{Notify: func(driver.Signal) {},
			Hold: driver.Hold{Kind: driver.Read, Name: "x", ID: "long:1", Permits: 1, TTL: 3 * time.Second}}
		must(must(d.Enter(t.Context(), r)).Try(t.Context(), 1))
		other, _ := open(t, steady(m, roundTrip, roundTrip), records.Options{})
		defer must(other.With(pawl.Options{TTL: time.Second}).RWMutex("x").RLock(t.Context())).Unlock()

		time.Sleep(1100 * time.Millisecond) // between two renewals of the other
		began := time.Now()
		if err := d.Renew(t.Context(), []driver.Hold{r.Hold})[0]; err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began) / roundTrip; took > 3 {
			t.Errorf("the renewal took %d round trips, want a conflict, a read and a write", took)
		}
	})
}
