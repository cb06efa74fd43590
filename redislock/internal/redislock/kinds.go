package redislock

import (
	"cmp"
	"embed"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

//go:embed lua
var files embed.FS

var (
	acquireMutex   = server.LoadWithFastPath(files, "acquire_mutex").Granting().WithBackups().WithClock().Mergeable(1)
	releaseMutex   = server.LoadWithFastPath(files, "release_mutex").WithBackups().WithReceipt().Mergeable(2)
	acquireShared  = server.Load(files, "acquire_shared").Granting().WithBackups().WithClock()
	releaseShared  = server.Load(files, "release_shared").WithBackups().WithReceipt()
	acquireFair    = server.Load(files, "acquire_fair").Granting().WithBackups().WithClock()
	acquireRW      = server.Load(files, "acquire_rw").Granting().WithBackups().WithClock()
	releaseRW      = server.Load(files, "release_rw").WithBackups().WithReceipt()
	acquirePermits = server.Load(files, "acquire_permits").Granting().WithClock()
	releasePermits = server.Load(files, "release_permits").WithReceipt()

	resizeShared    = server.Load(files, "resize_shared").WithBackups()
	resizePermits   = server.Load(files, "resize_permits")
	renew           = server.Load(files, "renew").WithBackups()
	raise           = server.Load(files, "raise").WithBackups().Mergeable(3)
	inspect         = server.Load(files, "inspect").ReadingBackups()
	inspectMutexes  = server.Load(files, "inspect_mutexes")
	inspectRedisson = server.Load(files, "inspect_redisson").ReadingBackups()
)

var invalid, millis, number = server.Invalid, server.Millis, server.Number

// form says how a kind of lock is stored: its scripts, its keys, and the arguments that lua/lib/request.lua decodes.
type form struct {
	acquire, release *server.Script
	keys             func(n name, id string) []string // of both

	kind    string        // as the scripts call it
	weight  int           // of a hold in a shared lock; 0: its permits
	limit   int           // of a shared lock; 0: that of the request
	ordered bool          // waiters keep their order in the queue
	alive   time.Duration // for how long a waiter counts as alive at most; 0: 30 s
	maxTTL  time.Duration // that is granted; 0: any

	// For renew.lua and raise.lua: what they call the form, what follows the ID in the hold's field, and the indexes of
	// the keys that they need.
	renewAs   string
	suffix    string
	renewKeys []int
	raiseKey  int // besides the lock and its token; 0: none
}

// all is the limit of a read-write lock. A writer has this weight.
const all = 1_000_000_000

// redissonWatchdog is the default of Redisson's lockWatchdogTimeout. When Redisson up to 4.8 renews a read lock, it sets
// the TTL of the whole lock to that, even if this shortens it. So no reader may rely on more.
const redissonWatchdog = 30 * time.Second

// Whether a mutex keeps the order of its waiters even if they poll.
const ordered, unordered = true, false

func mutexForm(kind string, order bool) *form {
	return &form{acquire: acquireMutex, release: releaseMutex, keys: mutexKeys, kind: kind, ordered: order,
		renewAs: "hash", renewKeys: []int{0}}
}

func sharedForm(kind string, weight, limit int) *form {
	return &form{acquire: acquireShared, release: releaseShared, keys: sharedKeys, kind: kind, weight: weight,
		limit: limit, renewAs: "shared", renewKeys: []int{0, 5}, raiseKey: 5}
}

// ownForms are those of pawl's own layout.
var ownForms = [1 << 8]*form{
	driver.Exclusive: mutexForm("", unordered),
	driver.Fair:      mutexForm("", ordered),
	driver.Leader:    mutexForm("leader", ordered),
	driver.Once:      mutexForm("once", unordered),
	driver.Read:      sharedForm("read", 1, all),
	driver.Write:     sharedForm("read", all, all),
	driver.Permits:   sharedForm("permits", 0, 0),
}

// redissonForms are those of Redisson's layout. Elections and onces are as in pawl's own.
var redissonForms = [1 << 8]*form{
	driver.Exclusive: {acquire: acquireMutex, release: releaseMutex, keys: redissonMutexKeys,
		renewAs: "redisson", renewKeys: []int{0, 4}},
	driver.Fair: {acquire: acquireFair, release: releaseMutex, keys: redissonMutexKeys,
		alive:   15 * time.Second, // Redisson cannot tell that a waiter is dead
		renewAs: "redisson", renewKeys: []int{0, 4}},
	driver.Read: {acquire: acquireRW, release: releaseRW, keys: redissonRWKeys, kind: "read", weight: 1,
		maxTTL: redissonWatchdog, renewAs: "read", renewKeys: []int{0, 8, 7, 4}, raiseKey: 8},
	driver.Write: {acquire: acquireRW, release: releaseRW, keys: redissonRWKeys, kind: "write", weight: all,
		renewAs: "redisson", suffix: ":write", renewKeys: []int{0, 4}},
	driver.Permits: {acquire: acquirePermits, release: releasePermits, keys: redissonSemaphoreKeys, kind: "permits",
		renewAs: "permits", renewKeys: []int{0, 5, 7, 8, 4}, raiseKey: 5},
}

// The keys of each form, in the order of request.keys in lua/lib/request.lua.

func mutexKeys(n name, _ string) []string  { return n.keys() }
func sharedKeys(n name, _ string) []string { return n.keys(n.own + ":holds") }

func redissonKeys(n name, more ...string) []string {
	return append(n.keys(n.theirs("", ":timeout"), n.own+":created"), more...)
}

func redissonMutexKeys(n name, _ string) []string { return redissonKeys(n, fairQueueKeys(n)...) }

func redissonRWKeys(n name, id string) []string {
	return redissonKeys(n, n.own+":tokens", n.tag()+":"+id+":rwlock_timeout:1")
}

func redissonSemaphoreKeys(n name, _ string) []string {
	return redissonKeys(n, n.own+":tokens", n.own+":permits")
}

func fairQueueKeys(n name) []string {
	return []string{n.theirs("redisson_lock_queue:", ""), n.theirs("redisson_lock_timeout:", "")}
}

// redissonChannel returns where Redisson's clients publish that the name is free.
func redissonChannel(n name, kind driver.Kind, id string) string {
	switch kind {
	case driver.Exclusive:
		return "redisson_lock__channel:" + n.tag()
	case driver.Fair:
		return "redisson_lock__channel:" + n.tag() + ":" + id
	case driver.Read, driver.Write:
		return "redisson_rwlock:" + n.tag()
	}
	return "redisson_sc:" + n.tag()
}

// aliveFor returns for how long a waiter counts as alive. It tries again after a third of that.
func (f *form) aliveFor(ttl time.Duration) time.Duration {
	return min(max(ttl, 3*time.Second), cmp.Or(f.alive, 30*time.Second))
}

func (f *form) weightOf(h *driver.Hold) int { return cmp.Or(f.weight, max(h.Permits, 1)) }
