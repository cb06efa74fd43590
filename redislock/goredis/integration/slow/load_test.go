package slow_test

import (
	"bufio"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/loadtest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// limit is the most requests and new connections that a call may cause during a fault. Each command is a request, also
// in a handshake. Without a fault, a call sends a little over two. At a disconnect, only those in flight arrive.
type limit struct {
	fault                 loadtest.Fault
	requests, connections float64
}

func TestLoadLevelsOff(t *testing.T) {
	server := []*redistest.Server{redistest.Start(t)}
	t.Run("Open", func(t *testing.T) {
		wantLoad(t, opened, server, []limit{{loadtest.Slow, 4, 0.3}, {loadtest.ShortStall, 4, 0.3}, {loadtest.Stall, 2.5, 1.5},
			{loadtest.Disconnect, 0.1, 16}, {loadtest.Refusal, 33, 11}})
	})
	t.Run("rueidis", func(t *testing.T) { // It sends PING on each of its four shared connections.
		wantLoad(t, overRueidis, server, []limit{{loadtest.Slow, 7, 0.3}, {loadtest.ShortStall, 5, 0.3}, {loadtest.Stall, 5, 1.5}})
	})
	t.Run("go-redis", func(t *testing.T) {
		wantLoad(t, overGoRedis, server, []limit{{loadtest.Slow, 4, 0.3}, {loadtest.ShortStall, 4, 0.3}, {loadtest.Stall, 2.5, 1.5},
			{loadtest.Disconnect, 0.1, 16}, {loadtest.Refusal, 43, 11}})
	})
}

func TestLoadOnAClusterLevelsOff(t *testing.T) {
	nodes := redistest.NewCluster(t, 3, false, 60_000).Primaries
	wantLoad(t, openedCluster, nodes, []limit{{loadtest.Slow, 4, 0.3}, {loadtest.ShortStall, 4, 0.3}, {loadtest.Stall, 2.5, 1.5},
		{loadtest.Disconnect, 0.1, 20}, {loadtest.Refusal, 20, 0.1}})
}

// wantLoad runs the general test for the faults of limits. All servers have one capacity, and each fault together.
func wantLoad(t *testing.T, open way, servers []*redistest.Server, limits []limit) {
	start := func(t *testing.T, m *loadtest.Model, _ loadtest.Fault) loadtest.Backend {
		r := &relay{meter: m}
		client := func() loadtest.Client {
			defer r.disconnectAtEnd(t)
			return loadtest.Pawl(t, open(t, r, servers[0].Addr))
		}
		return loadtest.Backend{Open: client, Disconnect: r.disconnect, Refuse: func() func() { return refuseWrites(t, servers) }}
	}
	for _, l := range limits {
		h := loadtest.Harness{Start: start, Bubble: bubble, Faults: []loadtest.Fault{l.fault},
			Requests: l.requests, Connections: l.connections}
		if l.connections > 10 { // Each takes real time.
			h.Period = loadtest.RealPeriod
		}
		loadtest.Run(t, h)
	}
}

// refuseWrites makes a single server a replica, which is the refusal that costs most: pawl looks for the new primary on
// new connections. The nodes of a cluster lack replicas instead.
func refuseWrites(t *testing.T, servers []*redistest.Server) (end func()) {
	begin, undo := "CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"
	if len(servers) == 1 { // As its own replica, it keeps its data.
		begin, undo = "REPLICAOF 127.0.0.1 "+strconv.Itoa(servers[0].Port()), "REPLICAOF NO ONE"
	}
	tell(t, servers, begin)
	return func() { tell(t, servers, undo) }
}

// tell sends a command to servers. Unlike Server.Do, it works in fake time.
func tell(t *testing.T, servers []*redistest.Server, command string) {
	for _, s := range servers {
		conn, err := net.Dial("tcp", s.Addr)
		must(t, "dial", err)
		conn.Write([]byte(command + "\r\n"))
		reply := readRESP(bufio.NewReader(conn))
		conn.Close()
		if !strings.HasPrefix(string(reply), "+OK") {
			t.Fatalf("%s: %s", command, reply)
		}
	}
}
