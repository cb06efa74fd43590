package main

import (
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// A backend is a column of the table of guarantees. To add one, add it to backends, and its URL scheme to open.
type backend struct {
	name  string
	setup string // for the table of guarantees
	start startFunc

	// topologies start the servers for the faults that need another topology than start's.
	topologies map[string]startFunc
	// guarantees are the cells of the column that differ from the fault's default.
	guarantees map[string]guarantee
	// direct says that clients cannot be routed through proxies, so network faults do not apply. Sentinels and cluster
	// nodes announce their own addresses, and files have none.
	direct bool
	// queueDelay is how long dead waiters may delay a queue, beyond the TTL.
	queueDelay time.Duration
	// crowd is the number of names that each client requests at the same time.
	crowd int
	// programs is how many drawn programs begin in each second.
	programs int
	// traits are its documented limits.
	traits workload.Traits
	// coarseTokens says that a token can fall if a record is deleted in its first second.
	coarseTokens bool
}

// kinds returns the kinds of lock that the backend supports.
func (b backend) kinds() []workload.Kind {
	kinds := []workload.Kind{workload.Exclusive, workload.Read, workload.Write, workload.Permits, workload.Once}
	if !b.traits.Quorum {
		kinds = append(kinds, workload.Fair, workload.Leader)
	}
	return kinds
}

type startFunc func(t testing.TB) *servers

// servers are a running backend, and the operations that faults need. An operation that does not apply is nil.
type servers struct {
	url       string   // as pawl opens it
	addrs     []string // the parts of url that each client replaces with its own proxies
	libraries []string // that the clients use in turn; nil: byURL for all
	nodes     []node
	mu        sync.Mutex // held while a fault acts on the servers

	setClock    func(time.Duration) error   // sets the offset of the server's wall clock
	deleteAll   func()                      // deletes all locks, as an operator might
	entries     func() []entry              // lists what the backend stores
	deny, allow func()                      // revoke and restore the privileges of the clients
	loseStorage func()                      // restarts all servers without their data
	failOver    func(lagging func())        // kills the primary; the replicas lack what is written during lagging
	switchOver  func()                      // promotes a replica without loss, and leaves the old primary running
	moveSlot    func(pick int, name string) // migrates a lock to another node
	setFull     func(full bool)             // puts all primaries at their memory limit, or lifts it
	evictAll    func()                      // makes a cache evict all that it may

	pausePrimary  func()                                 // pauses the primary for good, and waits until an up-to-date replica has replaced it
	resumePrimary func(name string, after time.Duration) // pauses the primary of a lock, and resumes it so long after a promotion
	forceFailover func()                                 // promotes a replica while the primary accepts writes, and waits until that is demoted
}

// A node is one server process.
type node interface {
	Kill()
	Restart() // with the data on its disk
	Stop()    // pauses it until Cont
	Cont()
}

// redisCrowd is well above the number of requests in flight at which redislock begins to merge them.
const redisCrowd = 64

var sqlGuarantees = map[string]guarantee{"clock ahead": F, "clock back": A, "storage lost": none, "address moved": K}

// recordsTraits are those of S3 and Kubernetes.
var recordsTraits = workload.Traits{Poll: 2 * time.Second, Skew: 8 * time.Second, Contention: 250 * time.Millisecond,
	DeadWaiterGroup: 8 * time.Second, ExpiryNeedsClock: true, NeedsSetup: true}

var backends = []backend{
	{
		name: "redis", setup: "one server with `appendfsync always`", start: startRedis,
		queueDelay: 10 * time.Second, crowd: redisCrowd, programs: 4,
		topologies: map[string]startFunc{"address moved": startRedisPair, "proxied shards": startShards, eviction: startCache},
		guarantees: map[string]guarantee{"clock ahead": F, "clock back": A, "storage lost": F, "maxmemory": K,
			"address moved": K, "proxied shards": K, eviction: K},
	}, {
		name: "sentinel", setup: "a primary, two replicas and three Sentinels, with the advised settings", start: startSentinel,
		queueDelay: 10 * time.Second, crowd: redisCrowd, programs: 4, direct: true,
		topologies: map[string]startFunc{primaryPaused: startSentinel, primaryResumed: startSentinel,
			"manual failover": startSentinel},
		guarantees: map[string]guarantee{"failover": K, "lossy failover": F, primaryPaused: K, primaryResumed: F,
			"manual failover": F, "maxmemory": K, restarted: none, "server paused": none, "disk full": none, "storage lost": none},
	}, {
		name: "cluster", setup: "three primaries without persistence", start: startCluster,
		queueDelay: 10 * time.Second, crowd: redisCrowd, programs: 4, direct: true,
		topologies: map[string]startFunc{"cluster failover": startReplicatedCluster, primaryResumed: startReplicatedCluster},
		guarantees: map[string]guarantee{"slots moved": K, "cluster failover": K, primaryResumed: F, "maxmemory": K,
			restarted: F, "server paused": none, "disk full": none, "storage lost": none},
	}, {
		name: "file", setup: "a local directory", start: startDirectory, crowd: 16, programs: 3, direct: true,
		guarantees: map[string]guarantee{
			restarted: none, "server paused": none, "disk full": none, "storage lost": none, denied: none},
	}, {
		name: "sqlite", setup: "one file in WAL mode", start: startSQLite, queueDelay: 10 * time.Second, crowd: 8, programs: 3, direct: true,
		guarantees: map[string]guarantee{
			restarted: none, "server paused": none, "disk full": none, "storage lost": none, denied: none},
	}, {
		name: "postgres", setup: "one server", start: startPostgres, queueDelay: 10 * time.Second, crowd: 24, programs: 3,
		topologies: map[string]startFunc{"address moved": startPostgresPair, denied: startPostgresWithUser},
		guarantees: sqlGuarantees,
	}, {
		name: "mariadb", setup: "one server", start: mariaDB.startOne, queueDelay: 10 * time.Second, crowd: 24, programs: 3,
		topologies: map[string]startFunc{"address moved": mariaDB.startPair, denied: mariaDB.startWithUser},
		guarantees: sqlGuarantees,
	}, {
		name: "mysql", setup: "one server, version 8.4", start: mySQL.startOne, queueDelay: 10 * time.Second, crowd: 24, programs: 3,
		topologies: map[string]startFunc{"address moved": mySQL.startPair, denied: mySQL.startWithUser},
		guarantees: sqlGuarantees,
	}, {
		name: "redlock", setup: "five Redis servers without persistence", start: startRedlock,
		queueDelay: 10 * time.Second, crowd: 4, programs: 3, traits: workload.Traits{Quorum: true},
		guarantees: map[string]guarantee{"server paused": K, "majority lost": D, "maxmemory": K, "disk full": none,
			"storage lost": none},
	}, {
		name: "etcd", setup: "three members", start: startEtcd, crowd: 8, programs: 3,
		topologies: map[string]startFunc{denied: startEtcdWithUser},
		guarantees: map[string]guarantee{"server paused": F, "majority lost": D},
	}, {
		name: "zookeeper", setup: "three members", start: startZooKeeper, crowd: 8, programs: 3,
		queueDelay: 2 * time.Second, // Sessions last longer than the TTL.
		guarantees: map[string]guarantee{"majority lost": D, "disk full": none},
	}, {
		name: "s3", setup: "one SeaweedFS server, behind a proxy that queues the writes of each object", start: startS3,
		queueDelay: 10 * time.Second, crowd: 2, programs: 1, traits: recordsTraits, coarseTokens: true,
		topologies: map[string]startFunc{"clock ahead": startS3BehindProxy, "clock back": startS3BehindProxy,
			denied: startS3BehindProxy},
		guarantees: map[string]guarantee{"clock ahead": F, "clock back": A, "disk full": none, "storage lost": F},
	}, {
		name: "kubernetes", setup: "one API server over one etcd; faults hit the API server", start: startKubernetes,
		queueDelay: 10 * time.Second, crowd: 2, programs: 1, traits: recordsTraits, coarseTokens: true,
		topologies: map[string]startFunc{"clock ahead": startKubernetesBehindProxy, "clock back": startKubernetesBehindProxy,
			denied: startKubernetesBehindProxy},
		guarantees: map[string]guarantee{"clock ahead": F, "clock back": A, "disk full": none, "storage lost": none},
	},
}
