package redisson_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// The kinds that both sides share, by what one of them holds and the other wants.
var kinds = []struct{ held, wanted string }{
	{"spring", "spring"}, // first, since it takes long to load
	{"spring-spin", "spring-spin"},
	{"lock", "lock"},
	{"fenced", "fenced"},
	{"fair", "fair"},
	{"write", "write"},
	{"write", "read"},
	{"read", "write"},
	{"permits:1", "permits:1"},
	{"multi", "multi"},
	{"multi", "lock"},
	{"lock", "multi"},
}

const (
	long = 30 * time.Second // a TTL that no test waits for
	soon = 4 * time.Second  // much less than that, and than the time after which a waiter retries by itself
	some = 200 * time.Millisecond
)

// A pair is a lock that one side holds and the other wants.
type pair struct {
	name           string
	holder, waiter *thread
	held, wanted   lock
}

// pairs are all kinds, held by one process and wanted by the other, under names that begin with prefix.
func pairs(t *testing.T, prefix string, holder, waiter *peer) (all []*pair) {
	for _, k := range kinds {
		name := prefix + holder.side + ":" + k.held + ":" + waiter.side + ":" + k.wanted
		p := &pair{name, holder.thread(t), waiter.thread(t), lock{k.held, name}, lock{k.wanted, name}}
		if k.held == "multi" {
			p.held.name += "+" + name + ":2"
		}
		if k.wanted == "multi" {
			p.wanted.name = name + ":1+" + name
		}
		all = append(all, p)
	}
	return all
}

// TestRedisson has the tests that share a server, a process of Java's, and one of Go's.
func TestRedisson(t *testing.T) {
	s := redistest.Start(t)
	java, golang := start(t, s, "Java", long), start(t, s, "Go", long)
	t.Run("directions", func(t *testing.T) { testDirections(t, java, golang) })
	t.Run("pool", func(t *testing.T) { testPool(t, java, golang) })
	golang2 := start(t, s, "Go", long)
	t.Run("forceUnlock", func(t *testing.T) { testForceUnlock(t, java, golang, golang2) })
	t.Run("beside a queue of Go's", func(t *testing.T) { testBesideAQueue(t, java, golang, golang2) })
	t.Run("killed in the queue", func(t *testing.T) { testKilledInQueue(t, s, java, golang, golang2) })
}

func TestRedissonOnACacheWithAReplica(t *testing.T) {
	s := locktest.MakeCache(redistest.Start(t, "--repl-diskless-sync-delay", "0"), "volatile-lru")
	redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(s.Port()))
	s.InStep()
	java, golang := start(t, s, "Java", long), start(t, s, "Go", long)
	t.Run("directions", func(t *testing.T) { testDirections(t, java, golang) })
}

// Each side excludes the other, waits for it, and is notified by its release.
func testDirections(t *testing.T, java, golang *peer) {
	random := testkit.NewRandom(1)
	for _, p := range append(pairs(t, "", java, golang), pairs(t, "", golang, java)...) {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			p.holder.t, p.waiter.t = t, t
			last := p.holder.do("lock", p.held)
			p.waiter.refused(p.wanted)
			p.waiter.send("lock", p.wanted)
			p.waiter.waits(some)
			if !strings.HasPrefix(p.held.kind, "permits") { // which do not re-enter
				last = p.holder.do("lock", p.held)
				p.holder.do("unlock", p.held)
				p.waiter.waits(some)
			}
			took := map[string][]time.Duration{}
			for i := range 20 {
				back := p.holder.send("unlock", p.held)
				p.holder.expect("ok")
				got := p.waiter.expect("ok")
				if i > 0 { // the first time, Java loads classes
					took[p.waiter.p.side] = append(took[p.waiter.p.side], got.at.Sub(back))
				}
				if p.held.kind == "fenced" && got.n <= last.n {
					t.Errorf("VIOLATION: token %d follows %d", got.n, last.n)
				}
				last = got
				p.holder.refused(p.held)
				p.holder.send("lock", p.held)
				p.holder.waits(random.Duration(some / 10))
				p.holder, p.waiter, p.held, p.wanted = p.waiter, p.holder, p.wanted, p.held
			}
			p.holder.do("unlock", p.held)
			p.waiter.expect("ok")
			p.waiter.do("unlock", p.wanted)
			for side, all := range took {
				slices.Sort(all)
				t.Logf("%s was notified after %v, at most %v", side, all[len(all)/2], all[len(all)-1])
				if all[len(all)-1] > soon {
					t.Errorf("%s was not notified", side)
				}
			}
		})
	}
}

// Both sides take permits of one pool.
func testPool(t *testing.T, java, golang *peer) {
	pool := lock{"permits:3", "pool"}
	j, g := java.thread(t), golang.thread(t)
	all := []*thread{java.thread(t), golang.thread(t), java.thread(t)}
	for _, th := range all {
		th.do("lock", pool)
	}
	for _, th := range all {
		j.refused(pool)
		g.refused(pool)
		th.do("unlock", pool)
		j.do("try", pool)
		g.refused(pool)
		j.do("unlock", pool)
		g.do("try", pool)
		j.refused(pool)
		g.do("unlock", pool)
		th.do("lock", pool)
	}
}

// While a process of Go's waits too, a release publishes the number of free permits with a sign.
func testBesideAQueue(t *testing.T, java, golang, golang2 *peer) {
	pool := lock{"permits:1", "queued"}
	holder, j, g := golang.thread(t), java.thread(t), golang2.thread(t)
	holder.do("lock", pool)
	for _, waiter := range []*thread{j, g} {
		waiter.send("lock", pool)
		waiter.send("unlock", pool)
		waiter.waits(some)
	}

	freed := holder.send("unlock", pool)
	holder.expect("ok")
	for _, waiter := range []*thread{j, g} {
		if waiter.expect("ok").at.Sub(freed) > soon {
			t.Errorf("%s was not notified", waiter.p.side)
		}
		waiter.expect("ok")
	}
}

// Redisson's forceUnlock wakes whoever waits, whoever held the lock.
func testForceUnlock(t *testing.T, java, golang, golang2 *peer) {
	for _, p := range slices.Concat(pairs(t, "forced:", java, golang), pairs(t, "forced:", golang, java),
		pairs(t, "forced:", golang, golang2)) {
		switch p.held.kind {
		case "permits:1", "multi", "spring", "spring-spin": // have no such thing
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			p.holder.t, p.waiter.t = t, t
			p.holder.do("lock", p.held)
			p.waiter.refused(p.wanted)
			p.waiter.send("lock", p.wanted)
			p.waiter.waits(some)
			forced := java.thread(t).send("force", p.held)
			took := p.waiter.expect("ok").at.Sub(forced)
			t.Logf("%s was notified after %v", p.waiter.p.side, took)
			if took > soon {
				t.Errorf("%s was not notified", p.waiter.p.side)
			}
		})
	}
}

// A process of Go's that is killed in a fair queue does not hold up a thread of Java's behind it.
func testKilledInQueue(t *testing.T, s *redistest.Server, java, golang, killed *peer) {
	l := lock{"fair", "line"}
	holder, dead, waiter := golang.thread(t), killed.thread(t), java.thread(t)
	holder.do("lock", l)
	dead.send("lock", l)
	dead.waits(some)
	waiter.send("lock", l)
	testkit.Eventually(t, "both are queued", func() bool {
		msg, err := s.Command("LLEN", "redisson_lock_queue:{line}")
		n, _ := msg.AsInt64()
		return err == nil && n == 2
	})
	waiter.waits(some)
	killed.kill()
	waiter.waits(time.Second)
	freed := holder.send("unlock", l)
	holder.expect("ok")
	took := waiter.expect("ok").at.Sub(freed)
	t.Logf("Java had its turn after %v", took)
	if took > soon {
		t.Error("Java slept")
	}
}

// Whoever holds a lock keeps it for longer than the TTL. When its process is killed, the other side gets it.
func TestKilled(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	s := redistest.Start(t)
	java, golang := start(t, s, "Java", ttl), start(t, s, "Go", ttl)
	java2, golang2 := start(t, s, "Java", ttl), start(t, s, "Go", ttl)
	all := append(pairs(t, "", java, golang2), pairs(t, "", golang, java2)...)
	for _, p := range all {
		p.holder.do("lock", p.held)
	}
	held := time.Now()
	for _, p := range all {
		p.waiter.send("lock", p.wanted)
	}
	// A thread of Java's that is killed in a fair queue does not hold up Go behind it either.
	l := lock{"fair", "queue"}
	queued := &pair{l.name, golang2.thread(t), golang2.thread(t), l, l}
	queued.holder.do("lock", l)
	dead := java.thread(t)
	dead.send("lock", l)
	dead.waits(some)
	queued.waiter.send("lock", l)
	all = append(all, queued)
	for _, p := range all {
		p.waiter.waits(time.Until(held.Add(ttl + time.Second)))
	}
	killed := time.Now()
	java.kill()
	golang.kill()
	queued.holder.do("unlock", l)
	for _, p := range all {
		t.Logf("%s: after %v", p.name, p.waiter.expect("ok").at.Sub(killed))
	}
}
