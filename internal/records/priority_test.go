package records_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/records"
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
