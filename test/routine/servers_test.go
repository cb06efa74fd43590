package routine_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

const (
	page           = "../../docs/operations/redis.md"
	user, password = "app", "sesame"
	maxMemory      = "200mb"
)

// deployment is the servers of a case, with the settings that the manual advises.
type deployment struct {
	routineCase
	t *testing.T

	nodes     []*redistest.Server // that are running, without Sentinels
	config    string              // a file that each of them reads when it starts
	sentinels *redistest.Sentinel
	address   *testkit.Proxy // of the primary, for replicated servers
}

func deploy(t *testing.T, c routineCase) *deployment {
	d := &deployment{routineCase: c, t: t, config: filepath.Join(t.TempDir(), "included.conf")}
	d.writeConfig("")
	switch c.servers {
	case replicated:
		primary := d.start()
		d.address = testkit.StartProxy(t, primary.Addr)
		for range redisadvice.Replicas {
			d.replicate(d.start(), primary)
		}
	case sentinel:
		d.sentinels = redistest.NewSentinel(t, d.args()...)
		d.nodes = slices.Clone(d.sentinels.Servers)
		for _, s := range d.sentinels.Sentinels {
			s.Do("SENTINEL", "SET", "mymaster", "down-after-milliseconds", strconv.Itoa(redisadvice.FailureMillis))
		}
	case cluster:
		d.createCluster()
	case quorum:
		for range 3 {
			d.start()
		}
	}
	d.awaitReplicas()
	return d
}

// args returns the arguments of every server.
func (d *deployment) args() []string {
	args := slices.Concat(redisadvice.ServerArgs(), []string{"--maxmemory", maxMemory, "--maxmemory-policy", d.policy,
		"--maxmemory-eviction-tenacity", "100", "--repl-diskless-sync-delay", "0", "--include", d.config,
		"--user", user, "on", ">" + password}, d.rules())
	switch d.servers {
	case cluster:
		return append(args, "--cluster-enabled", "yes", "--cluster-require-full-coverage", "no",
			"--cluster-node-timeout", strconv.Itoa(redisadvice.FailureMillis))
	case quorum:
		return append(args, "--min-replicas-to-write", "0")
	}
	return args
}

func (d *deployment) rules() []string {
	var cases []string
	switch d.servers {
	case sentinel:
		cases = append(cases, "behind Sentinels")
	case cluster:
		cases = append(cases, "in a cluster")
	}

	switch {
	case d.acl == hosted && d.servers == sentinel:
		return []string{"~*", "&*", "+@all", "-@dangerous", "+role"} // The manual requires it there.
	case d.acl == hosted:
		return []string{"~*", "&*", "+@all", "-@dangerous"}
	case d.layout == plainKeys:
		text := redisadvice.Section(d.t, "../../docs/operations/sharing-locks.md", "Plain keys")
		_, rules, _ := strings.Cut(text, "ACL SETUSER pawl on >… ")
		rules, _, _ = strings.Cut(rules, "```")
		return append(strings.Fields(rules), "+role")
	}
	return redistest.DocumentedACL(d.t, "../../redislock/doc.go", cases...)
}

func (d *deployment) writeConfig(text string) {
	if err := os.WriteFile(d.config, []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
}

func (d *deployment) start(args ...string) *redistest.Server {
	s := redistest.Start(d.t, append(d.args(), args...)...)
	d.nodes = append(d.nodes, s)
	return s
}

// stop stops a server as a service manager does.
func (d *deployment) stop(s *redistest.Server) {
	process, err := os.FindProcess(s.PID())
	if err == nil {
		err = process.Signal(syscall.SIGTERM)
	}
	if err != nil {
		d.t.Fatal(err)
	}
	testkit.Eventually(d.t, "the end of a server", func() bool { return process.Signal(syscall.Signal(0)) != nil })
}

func (d *deployment) remove(s *redistest.Server) {
	d.stop(s)
	d.nodes = slices.DeleteFunc(d.nodes, func(other *redistest.Server) bool { return other == s })
}

func (d *deployment) withRole(role string) []*redistest.Server {
	return slices.DeleteFunc(slices.Clone(d.nodes), func(s *redistest.Server) bool { return !s.Is(role) })
}

func (d *deployment) primaries() []*redistest.Server { return d.withRole("master") }
func (d *deployment) replicas() []*redistest.Server  { return d.withRole("slave") }

func (d *deployment) replicate(replica, primary *redistest.Server) {
	if d.servers == cluster {
		replica.Do("CLUSTER", "REPLICATE", primary.ID())
		return
	}
	replica.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(primary.Port()))
}

// awaitReplicas waits until each replica has loaded its copy.
func (d *deployment) awaitReplicas() {
	if d.servers == quorum {
		return
	}
	testkit.Eventually(d.t, "replicas that have a copy", func() bool {
		time.Sleep(50 * time.Millisecond)
		primaries, ready := d.primaries(), 0
		for _, primary := range primaries {
			primary.Command("EVAL", "redis.call('SPUBLISH', KEYS[1], '')", "1", "any") // A write, unless it is in a cluster.
			info := primary.Do("INFO", "replication")
			ready += strings.Count(info, "state=online")
			if !strings.Contains(info, "master_repl_offset:0\r") {
				ready -= strings.Count(info, "state=online,offset=0,")
			}
		}
		return ready == len(d.nodes)-len(primaries)
	})
}

// failOver replaces each primary by one of its replicas.
func (d *deployment) failOver() {
	if d.servers == cluster {
		d.failOverCluster()
		return
	}

	steps, old, next := redisadvice.Follow(d.t, page, "Fail over manually"), d.primaries()[0], d.replicas()[0]
	if d.servers == sentinel {
		d.sentinels.Whole()
	}
	steps.Run(old, "CONFIG SET min-replicas-to-write 99")
	steps.Next("Wait until the `offset` of every replica")
	old.InStep()
	steps.Next("Stop the primary")
	d.stop(old)

	if d.servers == sentinel {
		steps.Run(d.sentinels.Sentinels[0], "SENTINEL FAILOVER mymaster")
		next = d.sentinels.Primary()
	} else { // as a hosted service does
		next.Do("REPLICAOF", "NO", "ONE")
		d.replicate(d.replicas()[0], next)
		d.address.Retarget(next.Addr)
	}

	steps.Next("add `replicaof`")
	d.writeConfig(fmt.Sprintln("replicaof 127.0.0.1", next.Port()))
	old.Restart()
	d.awaitReplicas()
}

// restartInTurn restarts the replicas, and then the primaries after a failover. The members of a quorum have no replicas.
func (d *deployment) restartInTurn() {
	restart := func(servers []*redistest.Server) {
		for _, s := range servers {
			d.stop(s)
			s.Restart()
			d.awaitReplicas()
			time.Sleep(500 * time.Millisecond)
		}
	}

	primaries := d.primaries()
	switch d.servers {
	case quorum:
		restart(primaries)
	case cluster:
		restart(d.replicas())
		d.failOver()
		restart(primaries)
	default:
		d.writeConfig(fmt.Sprintln("replicaof 127.0.0.1", primaries[0].Port()))
		restart(d.replicas())
		d.failOver() // It restarts the primary.
	}
}

func (d *deployment) addAndRemoveNode() {
	if d.servers == cluster {
		d.addAndRemovePrimary()
		return
	}
	added := d.start()
	d.replicate(added, d.primaries()[0])
	d.awaitReplicas()
	time.Sleep(2 * time.Second)
	d.remove(added)
}

// removeReplicas leaves the first primary without replicas, and with the application's data.
func (d *deployment) removeReplicas() {
	primary := d.primaries()[0]
	primary.Do("CONFIG", "SET", "min-replicas-to-write", "0")
	primary.Do("EVAL", "for i = 1, 3000 do redis.call('SET', KEYS[1] .. i, i) end", "1", "app:{"+d.nameInSlots("data", 0, movedSlots)+"}")
	for _, s := range d.replicasOf(primary) {
		d.remove(s)
		d.forget(s)
	}
}

func (d *deployment) replicasOf(primary *redistest.Server) []*redistest.Server {
	return slices.DeleteFunc(d.replicas(), func(s *redistest.Server) bool {
		return !strings.Contains(s.Do("INFO", "replication"), fmt.Sprintf("master_port:%d\r", primary.Port()))
	})
}

// addLoadingReplicas adds two replicas that need 12 s or more to load their copy. That outlasts the status of each client.
func (d *deployment) addLoadingReplicas() {
	primary := d.primaries()[0]
	slow := []string{"--key-load-delay", "4000", "--loading-process-events-interval-bytes", "1024"}
	added := []*redistest.Server{d.start(slow...), d.start(slow...)}
	if d.servers == cluster {
		d.meet(added...)
	}
	for _, s := range added {
		d.replicate(s, primary)
	}
	d.awaitReplicas()
}

// backupDelay is the time after which the manual promises a backup of each result, once eviction is turned on.
const backupDelay = 30 * time.Second

func (d *deployment) toggleEviction() {
	other, delay := cache, backupDelay
	if d.policy == cache {
		other, delay = noEviction, 12*time.Second // Each client notices that.
	}
	d.setPolicy(other)
	time.Sleep(delay)
	d.setPolicy(d.policy)
}

func (d *deployment) setPolicy(policy string) {
	for _, s := range d.nodes {
		s.Do("CONFIG", "SET", "maxmemory-policy", policy)
	}
}

// evictAll evicts every key that has a TTL.
func (d *deployment) evictAll() {
	for _, s := range d.primaries() {
		s.Do("CONFIG", "SET", "maxmemory-policy", cache, "maxmemory", "1")
		testkit.Eventually(d.t, "a server without a key that expires", func() bool {
			keyspace := s.Do("INFO", "keyspace")
			return !strings.Contains(keyspace, "expires=") || strings.Contains(keyspace, "expires=0,")
		})
		s.Do("CONFIG", "SET", "maxmemory-policy", d.policy, "maxmemory", maxMemory)
	}
}
