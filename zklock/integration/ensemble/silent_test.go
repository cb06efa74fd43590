package ensemble

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// The leader stops responding just before a renewal is due, and never resumes. Every member has a client.
func TestSilentLeaderCostsNoLease(t *testing.T) {
	t.Parallel()
	e := zktest.StartEnsemble(t, 3, zktest.Config{})
	leader := e.Leader()
	if leader == nil {
		t.Fatal("there is no leader")
	}
	var clients []*zklock.Driver
	for _, s := range e {
		for len(clients) < 12 || strings.Contains(s.Ask("srvr"), "Connections: 1\n") { // only the one that asks
			clients = append(clients, open(t, e.Addrs(), 0))
		}
	}
	var leases []*pawl.Lease
	for _, d := range clients {
		locks := pawl.New(d)
		defer locks.Close()
		lease, err := locks.Mutex(fresh()).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, lease)
	}
	validity := time.Until(leases[len(leases)-1].Deadline())
	time.Sleep(validity / 4)
	leader.Stop()
	time.Sleep(validity)
	for _, lease := range leases {
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	}

	for _, s := range e {
		s.Stop()
		defer s.Cont()
	}
	var closing sync.WaitGroup
	for _, d := range clients {
		closing.Go(func() { d.Close() })
	}
	testkit.Returns(t, "Close", closing.Wait)
}
