// Package redisadvice has the set-up that docs/operations/redis.md advises for a failover, so that tests run what users run. Its test
// compares it with that page. Package redistest starts the servers, and keeps its own defaults.
package redisadvice

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const (
	Replicas      = 2    // of each primary
	Confirmations = 1    // Options.Replicas
	Primaries     = 3    // of a cluster, at least
	FailureMillis = 5000 // down-after-milliseconds and cluster-node-timeout, at most
)

// SentinelReadTimeout is the ReadTimeout of a go-redis client behind Sentinels.
const SentinelReadTimeout = time.Second

// The settings, each as "name value".
var (
	serverSettings  = []string{"appendonly yes", "appendfsync always", "min-replicas-to-write 1"}
	clusterSettings = []string{"cluster-require-full-coverage no"}
)

// ServerArgs returns the settings of every primary and replica, as arguments of redis-server.
func ServerArgs() (args []string) {
	for _, setting := range serverSettings {
		args = append(args, strings.Fields("--"+setting)...)
	}
	return args
}

// Node is a *redistest.Server, which the root module cannot import.
type Node interface {
	Do(args ...string) string
	ID() string
	Bus() string
	Port() int
	InStep()
}

// CompleteCluster takes the nodes of a cluster whose primaries have one replica each. It adds a second replica to each,
// gives all nodes the advised settings, and returns all replicas. start is redistest.Start.
func CompleteCluster[N Node](t testing.TB, start func(testing.TB, ...string) N, primaries, replicas []N) []N {
	t.Helper()
	for _, primary := range primaries {
		added := start(t, "--cluster-enabled", "yes", "--cluster-node-timeout", strconv.Itoa(FailureMillis),
			"--repl-diskless-sync-delay", "0")
		added.Do("CLUSTER", "MEET", "127.0.0.1", strconv.Itoa(primary.Port()), primary.Bus())
		testkit.Eventually(t, "a node that knows its primary", func() bool {
			return strings.Contains(added.Do("CLUSTER", "NODES"), primary.ID())
		})
		added.Do("CLUSTER", "REPLICATE", primary.ID())
		replicas = append(replicas, added)
	}
	for _, node := range slices.Concat(primaries, replicas) {
		testkit.Eventually(t, "a node that knows all replicas", func() bool {
			return strings.Count(node.Do("CLUSTER", "NODES"), "slave") == len(replicas)
		})
	}
	for _, primary := range primaries {
		testkit.Eventually(t, "replicas that are online", func() bool {
			return strings.Count(primary.Do("INFO", "replication"), "state=online") == Replicas
		})
	}
	ConfigureCluster(slices.Concat(primaries, replicas))
	for _, primary := range primaries {
		primary.InStep()
	}
	return replicas
}

// AwaitAgreement waits until all nodes have the same epoch and know every replica. Before that, the primaries refuse
// their votes, and a planned failover pauses writes for 5 s and is abandoned.
func AwaitAgreement[N Node](t testing.TB, nodes []N, replicas int) {
	testkit.Eventually(t, "cluster nodes that agree", func() bool {
		views := map[string]bool{}
		for _, s := range nodes {
			_, info, _ := strings.Cut(s.Do("CLUSTER", "INFO"), "cluster_current_epoch:")
			epoch, _, _ := strings.Cut(info, "\r\n")
			var known []string
			for line := range strings.Lines(strings.TrimPrefix(s.Do("CLUSTER", "NODES"), "txt:")) {
				if fields := strings.Fields(line); len(fields) > 2 && strings.Contains(fields[2], "slave") {
					known = append(known, fields[0])
				}
			}
			if len(known) != replicas {
				return false
			}
			slices.Sort(known)
			views[epoch+" "+strings.Join(known, " ")] = true
		}
		return len(views) == 1
	})
}

// ConfigureCluster gives the advised settings to nodes that are running.
func ConfigureCluster[N Node](nodes []N) {
	for _, node := range nodes {
		for _, setting := range slices.Concat(serverSettings, clusterSettings) {
			node.Do(strings.Fields("CONFIG SET " + setting)...)
		}
	}
}

// Section returns the text under a heading of the page at path, up to the next heading, without its line breaks.
func Section(t testing.TB, path, heading string) string {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(page), "# "+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", path, heading)
	}
	text, _, _ := strings.Cut(rest, "\n#")
	return strings.Join(strings.Fields(text), " ")
}

// Steps is a procedure of the manual that a test follows.
type Steps struct {
	t    testing.TB
	rest string // what the test has not reached
}

// Follow returns the procedure under a heading of the page at path.
func Follow(t testing.TB, path, heading string) *Steps { return &Steps{t, Section(t, path, heading)} }

// Next fails the test unless the page has text after that of the last call.
func (s *Steps) Next(text string) {
	s.t.Helper()
	_, rest, found := strings.Cut(s.rest, text)
	if !found {
		s.t.Fatalf("the test does %q, but the page goes on with: %s", text, s.rest)
	}
	s.rest = rest
}

// Run sends a command that is next in the page to a server, and returns the response.
func (s *Steps) Run(server Node, command string) string {
	s.t.Helper()
	s.Next("`" + command + "`")
	words := strings.Fields(command)
	for i, word := range words {
		words[i] = strings.Trim(word, `"`)
	}
	return server.Do(words...)
}
