package interop

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// BenchmarkBeside measures pawl beside Curator and the Lock of go-zookeeper, in turns on one server that writes through
// to the disk: an uncontended cycle, and a handover from one client to another that waits. It reports medians, also of
// the quotients within each turn, which tell more on a busy machine, and quartiles.
//
//	go test -run - -bench . -benchtime 1x ./integration/interop
func BenchmarkBeside(b *testing.B) {
	random := testkit.NewRandom(1)
	s := zktest.Start(b, zktest.Config{Sync: true, Java: []string{"-XX:TieredStopAtLevel=4"}})
	clients := []struct {
		name string
		a, b contender
	}{
		{"pawl", newPawl(b, s), newPawl(b, s)},
		{"curator", newCurator(b, s), newCurator(b, s)},
		{"go-zookeeper", newGoZK(b, s), newGoZK(b, s)},
	}
	for _, c := range clients { // until both Javas have compiled what they run
		c.a.cycles(2000)
	}
	// Short rounds in a random order: the speed of a machine changes by the second.
	const rounds, cycles = 201, 7
	for _, m := range []struct {
		what    string
		measure func(a, b contender) time.Duration
	}{
		{"cycle", func(a, b contender) time.Duration { return a.cycles(cycles) }},
		{"handover", func(a, b contender) time.Duration { return handovers(a, b, cycles) }},
	} {
		took, times := make([][]float64, len(clients)), make([][]float64, len(clients))
		for range rounds * b.N {
			for _, i := range random.Perm(len(clients)) {
				took[i] = append(took[i], m.measure(clients[i].a, clients[i].b).Seconds()*1000)
			}
			for i := range clients {
				times[i] = append(times[i], took[i][len(took[i])-1]/took[0][len(took[0])-1])
			}
		}
		for i, c := range clients {
			slices.Sort(took[i])
			slices.Sort(times[i])
			n := len(took[i])
			b.Logf("%-10s %-13s %5.2f ms (%.2f to %.2f), %.2f times pawl's (%.2f to %.2f)", m.what, c.name,
				took[i][n/2], took[i][n/4], took[i][3*n/4], times[i][n/2], times[i][n/4], times[i][3*n/4])
		}
	}
}

// contender is one client of one lock. Its instants are those of the machine's clock since it started.
type contender struct {
	lock   func() time.Duration // returns when it was acquired
	unlock func() time.Duration // returns when it was released
	cycles func(n int) time.Duration
}

// handovers is the median of n times from the one's release to the other's hold.
func handovers(a, b contender, n int) time.Duration {
	var took []time.Duration
	a.lock()
	for range n {
		got := make(chan time.Duration, 1)
		go func() { got <- b.lock() }()
		time.Sleep(10 * time.Millisecond) // it is in the queue
		gone := a.unlock()
		took = append(took, <-got-gone)
		a, b = b, a
	}
	a.unlock()
	slices.Sort(took)
	return took[n/2]
}

var began = time.Now()

func inProcess(lock, unlock func() error) contender {
	c := contender{
		lock: func() time.Duration {
			if err := lock(); err != nil {
				panic(err)
			}
			return time.Since(began)
		},
		unlock: func() time.Duration {
			at := time.Since(began)
			if err := unlock(); err != nil {
				panic(err)
			}
			return at
		},
	}
	c.cycles = func(n int) time.Duration {
		var took []time.Duration
		for range n {
			at := time.Now()
			c.lock()
			c.unlock()
			took = append(took, time.Since(at))
		}
		slices.Sort(took)
		return took[n/2]
	}
	return c
}

func newPawl(b *testing.B, s *zktest.Server) contender {
	d, err := zklock.Open(b.Context(), "zookeeper://"+s.Addr+"/locks", nil)
	if err != nil {
		b.Fatal(err)
	}
	c := pawl.New(d)
	b.Cleanup(func() { c.Close() })
	var lease *pawl.Lease
	return inProcess(func() (err error) {
		lease, err = c.Mutex("pawl").Lock(b.Context())
		return err
	}, func() error { return lease.Unlock() })
}

func newGoZK(b *testing.B, s *zktest.Server) contender {
	conn, _, err := zk.Connect([]string{s.Addr}, 20*time.Second, zk.WithLogInfo(false))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(conn.Close)
	l := zk.NewLock(conn, "/locks/go-zookeeper", zk.WorldACL(zk.PermAll))
	return inProcess(l.Lock, l.Unlock)
}

func newCurator(b *testing.B, s *zktest.Server) contender {
	p := curatorOn(b, s, "curator", "mutex")
	ask := func(command string) time.Duration {
		p.Send("%s", command)
		text := p.Receive()
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			panic(fmt.Sprintf("Curator says %q", text))
		}
		return time.Duration(n)
	}
	return contender{
		lock:   func() time.Duration { return ask("lockAt") },
		unlock: func() time.Duration { return ask("unlockAt") },
		cycles: func(n int) time.Duration { return ask(fmt.Sprintf("cycles %d", n)) },
	}
}
