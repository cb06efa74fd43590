// Package load counts what pawl sends to a ZooKeeper that is in trouble as a whole.
package load

import (
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/loadtest"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestLoadLevelsOff(t *testing.T) {
	server := zktest.Start(t, zktest.Config{Lines: []string{"tickTime=2000"}})
	start := func(t *testing.T, m *loadtest.Model, _ loadtest.Fault) loadtest.Backend {
		var relays loadtest.Relays
		url := "zk://" + relays.Add(t, server.Addr, m) + "/locks"
		open := func() loadtest.Client {
			d, err := zklock.Open(t.Context(), url, nil)
			if err != nil {
				t.Fatal(err)
			}
			return loadtest.Pawl(t, d)
		}
		return loadtest.Backend{Open: open, Disconnect: relays.Disconnect}
	}
	// A member without a quorum refuses by closing its connections.
	faults := []loadtest.Fault{loadtest.Slow, loadtest.ShortStall, loadtest.Stall, loadtest.Disconnect}
	loadtest.Run(t, loadtest.Harness{Start: start, Faults: faults, Requests: 25, Connections: 1})
}
