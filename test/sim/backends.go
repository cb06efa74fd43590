package sim

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/tests/workload"
	"github.com/pawl-lock/pawl/memlock"
)

// server is one simulated server. Optional interfaces in faults.go and leaks.go add to it.
type server interface {
	// connect returns the real driver of a process, which sends its requests over l.
	connect(l *link) driver.Driver
	// restartEmpty loses all data.
	restartEmpty()
	// evict deletes one of the entries of a name, chosen by pick.
	evict(name string, pick int)
}

// backend is something that the simulator can run programs on.
type backend struct {
	name      string
	kinds     []workload.Kind
	quorum    bool     // it is a Redlock of such servers
	options   []string // that the generator may switch on
	newServer func(w *world, index int) server
	traits    func(*workload.Program) workload.Traits
}

// The options.
const (
	unevenLatency = "uneven-latency" // some links are much faster than others

	shortRetention = "short-retention" // records.Options.Retention

	noMerging   = "no-merging" // these four are options of the Redis drivers
	noMessages  = "no-messages"
	fenced      = "fenced"
	replicas    = "replicas"
	oddOnly     = "odd-only"    // only every other process has the first two
	pooled      = "pooled"      // the client library has a pool of connections, like go-redis
	proxied     = "proxied"     // the server says that it is a proxy
	cache       = "cache"       // the server says that it evicts keys with a TTL
	oneReplica  = "one-replica" // the server has so many replicas
	twoReplicas = "two-replicas"

	skewedClocks = "skewed-clocks" // the clocks of a quorum's members differ from the start
	wholeNames   = "whole-names"   // an eviction deletes all keys of a name at all members
)

var (
	allKinds = []workload.Kind{workload.Exclusive, workload.Fair, workload.Read, workload.Write, workload.Permits,
		workload.Leader, workload.Once}
	quorumKinds  = []workload.Kind{workload.Exclusive, workload.Read, workload.Write, workload.Permits, workload.Once}
	redisOptions = []string{noMerging, noMessages, oddOnly, pooled, proxied, cache, oneReplica, twoReplicas}

	discard = slog.New(slog.DiscardHandler)
)

var backends = []*backend{
	{name: "memory", kinds: allKinds, newServer: newMemoryServer, traits: memoryTraits},
	{name: "records-polling", kinds: allKinds, options: []string{shortRetention}, newServer: newPolledRecords,
		traits: polledRecordsTraits},
	{name: "records-watching", kinds: allKinds, options: []string{shortRetention}, newServer: newWatchedRecords,
		traits: recordsTraits},
	{name: "redis", kinds: allKinds, options: slices.Concat(redisOptions, []string{replicas}),
		newServer: redisWith(ownLayout), traits: redisTraits},
	{name: "redisson", kinds: allKinds, options: slices.Concat(redisOptions, []string{replicas, fenced}),
		newServer: redisWith(redissonLayout), traits: redissonTraits},
	{name: "plain", kinds: []workload.Kind{workload.Exclusive}, options: slices.Concat(redisOptions, []string{fenced}),
		newServer: redisWith(plainLayout), traits: plainTraits},
	{name: "redlock-memory", kinds: quorumKinds, quorum: true, newServer: newMemoryServer, traits: memoryTraits},
	{name: "redlock-redis", kinds: quorumKinds, quorum: true,
		options:   []string{noMerging, noMessages, pooled, cache, skewedClocks, wholeNames},
		newServer: redisWith(ownLayout), traits: redisTraits},
}

func backendNamed(name string) (*backend, error) {
	var names []string
	for _, b := range backends {
		if b.name == name {
			return b, nil
		}
		names = append(names, b.name)
	}
	return nil, fmt.Errorf("there is no backend %q: choose from %q", name, names)
}

// target describes b to the generator.
func (b *backend) target() workload.Target {
	t := workload.Target{Backend: b.name, Kinds: b.kinds, Servers: []int{1}}
	t.Options = append([]string{unevenLatency}, b.options...)
	if b.quorum {
		t.Servers = []int{3, 3, 5}
	}
	sample := b.newServer(&world{program: &workload.Program{}}, 0)
	for _, f := range faults {
		if f.appliesTo == nil || f.appliesTo(sample) {
			t.Faults = append(t.Faults, workload.FaultKind{Name: f.name, Lasting: f.lasting})
		}
	}
	return t
}

func newMemoryServer(*world, int) server { return memoryServer{memlock.New()} }

func memoryTraits(*workload.Program) workload.Traits { return workload.Traits{DeadWaiter: time.Second} }

func recordsTraits(p *workload.Program) workload.Traits {
	return workload.Traits{
		Poll:             records.DefaultPoll * 3 / 2,         // the longest backoff after a conflict
		Skew:             records.DefaultSkew + 3*time.Second, // timestamps are rounded to seconds
		Contention:       12 * p.Latency.Std(),                // three writes, each after a read
		SafeTTL:          100 * p.Latency.Std(),
		DeadWaiterGroup:  4 * time.Second,
		ExpiryNeedsClock: true,
		TokensNeedClock:  p.Has(shortRetention),
	}
}

func polledRecordsTraits(p *workload.Program) workload.Traits {
	t := recordsTraits(p)
	t.Poll = 2 * records.DefaultPoll
	t.DeadWaiterGroup = 8 * time.Second
	return t
}

func redisTraits(p *workload.Program) workload.Traits {
	t := workload.Traits{TokensNeedClock: p.Has(noMerging) && p.Has(oddOnly)}
	if p.Has(noMessages) {
		t.Poll = time.Second
	}
	return t
}

func redissonTraits(p *workload.Program) workload.Traits {
	t := redisTraits(p)
	t.SeparateJobs = true
	t.ForeignKinds = true
	t.CountedTokens = p.Has(fenced)
	return t
}

func plainTraits(p *workload.Program) workload.Traits {
	t := redisTraits(p)
	t.NoTokens = !p.Has(fenced)
	t.CountedTokens = true
	t.NoTakeover = true
	t.NoQueue = true
	return t
}
