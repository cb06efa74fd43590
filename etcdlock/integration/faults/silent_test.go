package faults

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// The leader stops responding just before a renewal is due, and never resumes.
func TestSilentLeaderCostsNoLease(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Members: 3})
	d, err := etcdlock.Open(t.Context(), c.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d)
	defer locks.Close()
	leases := hundred(t, locks)
	time.Sleep(pawl.DefaultTTL / 4)
	c.Leader().Stop()
	mustOutlive(t, leases, pawl.DefaultTTL, time.Now().Add(2*time.Second))

	for _, m := range c.Members {
		m.Stop()
		defer m.Cont()
	}
	testkit.Returns(t, "Close", func() { d.Close() })
}
