package ensemble

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// lag is longer than a client takes from one request to the next, so that a read without a sync is usually stale.
const lag = 2 * time.Millisecond

// startLaggingObserver adds a member to the shared ensemble that learns of each write late.
func startLaggingObserver(t *testing.T) *zktest.Server {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	data := t.TempDir()
	check(os.WriteFile(filepath.Join(data, "myid"), []byte("4\n"), 0o644))
	own, err := testkit.FreeAddrs(2) // for the quorum, for elections
	check(err)
	_, electionPort, _ := net.SplitHostPort(own[1])
	lines := []string{"dataDir=" + data, "initLimit=20", "syncLimit=5", "peerType=observer",
		fmt.Sprintf("server.4=%s:%s:observer", own[0], electionPort)}

	config, err := os.ReadFile(filepath.Join(three[0].Dir, "zoo.cfg"))
	check(err)
	for _, member := range regexp.MustCompile(`(server\.\d=)(.*)(:\d+)`).FindAllStringSubmatch(string(config), -1) {
		quorum := testkit.StartProxy(t, member[2])
		quorum.Delay(lag)
		lines = append(lines, member[1]+quorum.Addr+member[3])
	}
	return zktest.Start(t, zktest.Config{Lines: lines})
}

// openEverySecondLagging returns a function for [drivertest.Harness].Open. Of the drivers of each test, the first
// connects to any voting member, the second to a lagging observer, and so on.
func openEverySecondLagging(t *testing.T) func(testing.TB) driver.Driver {
	addrs := []string{three.Addrs(), startLaggingObserver(t).Addr}
	var mu sync.Mutex
	opened := map[string]int{}
	return func(t testing.TB) driver.Driver {
		mu.Lock()
		n := opened[t.Name()]
		opened[t.Name()]++
		mu.Unlock()
		return open(t, addrs[n%2], 6*time.Second)
	}
}
