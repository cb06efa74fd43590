package redistest

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Sentinel is a primary with two replicas, watched by three Sentinels under the name "mymaster". They fail over after a
// second without a response. It is not safe for concurrent use.
type Sentinel struct {
	URL       string // "redis+sentinel://…/mymaster"
	Servers   []*Server
	Sentinels []*Server

	t testing.TB
}

// NewSentinel starts all six and waits until they know each other. args are added to the servers' command lines.
func NewSentinel(t testing.TB, args ...string) *Sentinel {
	t.Helper()
	s := &Sentinel{t: t}
	args = append([]string{"--repl-diskless-sync-delay", "0"}, args...)
	primary := Start(t, args...)
	s.Servers = append(s.Servers, primary)
	host, port, _ := net.SplitHostPort(primary.Addr)
	for range 2 {
		s.Servers = append(s.Servers, Start(t, append([]string{"--replicaof", host + " " + port}, args...)...))
	}
	testkit.Eventually(t, "two replicas in step", func() bool {
		return strings.Count(primary.Do("INFO", "replication"), "state=online") == 2
	})
	conf := fmt.Sprintf("sentinel monitor mymaster %s %s 2\nsentinel down-after-milliseconds mymaster 1000\n"+
		"sentinel failover-timeout mymaster 5000\nsentinel parallel-syncs mymaster 2\n", host, port)
	var hosts []string
	for range 3 {
		x := start(t, conf, "--sentinel")
		s.Sentinels = append(s.Sentinels, x)
		hosts = append(hosts, x.Addr)
	}
	s.URL = "redis+sentinel://" + strings.Join(hosts, ",") + "/mymaster"
	for _, x := range s.Sentinels {
		testkit.Eventually(t, "a Sentinel that knows all", func() bool {
			msg, err := x.Command("SENTINEL", "MASTER", "mymaster")
			facts, err2 := msg.AsStrMap()
			return err == nil && err2 == nil && facts["num-slaves"] == "2" && facts["num-other-sentinels"] == "2" &&
				facts["flags"] == "master"
		})
	}
	return s
}

// Primary waits until all Sentinels name the same primary and that server agrees, and returns it.
func (s *Sentinel) Primary() *Server {
	s.t.Helper()
	var found *Server
	testkit.Eventually(s.t, "a primary that all Sentinels agree about", func() bool {
		addr := ""
		for _, x := range s.Sentinels {
			msg, err := x.Command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
			pair, err2 := msg.AsStrSlice()
			if err != nil || err2 != nil || len(pair) != 2 {
				return false
			}
			a := net.JoinHostPort(pair[0], pair[1])
			if addr != "" && a != addr {
				return false
			}
			addr = a
		}
		for _, x := range s.Servers {
			if x.Addr == addr && x.run != nil && !x.run.Stopped() && x.Is("master") {
				found = x
				return true
			}
		}
		return false
	})
	return found
}

// Whole waits until each Sentinel has finished the last failover and sees a primary with two replicas. Before that,
// they may find no replica to promote.
func (s *Sentinel) Whole() {
	s.t.Helper()
	for _, x := range s.Sentinels {
		testkit.Eventually(s.t, "a Sentinel that sees two replicas in step", func() bool {
			msg, _ := x.Command("SENTINEL", "REPLICAS", "mymaster")
			all, _ := msg.ToArray()
			fit := 0
			for _, r := range all {
				if facts, _ := r.AsStrMap(); facts["flags"] == "slave" && facts["master-link-status"] == "ok" {
					fit++
				}
			}
			return fit == 2
		})
	}
}

// CatchUp pauses the primary's writes, and waits until the replicas have all earlier ones. It polls the replicas,
// because the Sentinels soon treat such a primary as failed and close its connections.
func (s *Sentinel) CatchUp(primary *Server) {
	s.t.Helper()
	offset := func(x *Server) (n int) {
		msg, _ := x.Command("INFO", "replication")
		text, _ := msg.ToString()
		if m := wrote.FindStringSubmatch(text); m != nil {
			n, _ = strconv.Atoi(m[1])
		}
		return n
	}
	primary.Do("CLIENT", "PAUSE", "60000", "WRITE")
	last := offset(primary)
	testkit.Eventually(s.t, "all writes at all replicas", func() bool {
		return last > 0 && !slices.ContainsFunc(s.Servers, func(x *Server) bool { return offset(x) < last })
	})
}

// CutOff stops the replication of the primary's writes, and changes nothing else.
func (s *Sentinel) CutOff(primary *Server) {
	s.t.Helper()
	primary.Do("ACL", "SETUSER", "default", "-psync", "-sync", "-replconf")
	primary.Do("CLIENT", "KILL", "TYPE", "REPLICA")
	testkit.Eventually(s.t, "no replica in step", func() bool {
		return !strings.Contains(primary.Do("INFO", "replication"), "state=online")
	})
}
