package main

import (
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/bench"
)

// limit is no lock: what the store can do at most.
const limit = "limit: raw socket"

// openers are all clients, by the name that results have.
var openers = map[string]bench.Opener{
	"pawl":                   bench.Pawl(bench.OpenStore),
	pawlGoRedis:              openGoRedis,
	pawlPgx:                  openPgx,
	"SET NX PX, every 10 ms": openPolling,
	"redsync":                openRedsync,
	"bsm/redislock":          openBSM,
	"rueidislock":            openRueidislock,
	limit:                    openRaw,
	"concurrency.Mutex":      openConcurrency,
	"go-zookeeper Lock":      openZooLock,
	"table, every 10 ms":     openTable,
	"GET_LOCK":               openGetLock,
	"pg_advisory_lock":       openAdvisory,
}

// selected reports whether a client is among the wanted ones; none means all. Commas separate the names in the flag,
// so the part of a name before its comma is enough.
func selected(client string, wanted []string) bool {
	short, _, _ := strings.Cut(client, ",")
	return len(wanted) == 0 || slices.Contains(wanted, client) || slices.Contains(wanted, short)
}

// clients are those of each kind of store, pawl first.
var clients = map[string][]string{
	"redis":     {"pawl", pawlGoRedis, "rueidislock", "bsm/redislock", "redsync", "SET NX PX, every 10 ms", limit},
	"redlock":   {"pawl", "redsync"},
	"etcd":      {"pawl", "concurrency.Mutex"},
	"zk":        {"pawl", "go-zookeeper Lock"},
	"mariadb":   {"pawl", "GET_LOCK", "table, every 10 ms"},
	"mysql-8.4": {"pawl", "GET_LOCK", "table, every 10 ms"},
	"postgres":  {"pawl", "pg_advisory_lock", "table, every 10 ms"},
	"file":      {"pawl"},
	"mem":       {"pawl"},
}

// limitOnly are the cases that the limit is measured in; the others are for locks.
var limitOnly = []string{"uncontended-1", "uncontended-16", "uncontended-256", "uncontended-1000"}

// pawlOnly are the cases that no peer has anything for.
var pawlOnly = []string{"read-mostly", "sem", "linger"}

// unrenewed do not keep their leases alive: they cost nothing while they are held, and are lost.
var unrenewed = []string{"bsm/redislock", "redsync", "SET NX PX, every 10 ms", "table, every 10 ms"}

// setters send SET by themselves; the others call it in scripts only.
var setters = []string{"redsync", "SET NX PX, every 10 ms", limit}

func targets(st *backend, wanted []string) []bench.Target {
	var all []bench.Target
	for _, name := range clients[st.kind] {
		if !selected(name, wanted) {
			continue
		}
		t := bench.Target{Client: name, Backend: st.kind, URL: st.urlFor(name), Count: st.count()}
		if !isPawl(name) {
			if slices.Contains(setters, name) {
				t.Sends = []string{"set"}
			}
			t.Skip = slices.Clone(pawlOnly)
			if slices.Contains(unrenewed, name) {
				t.Skip = append(t.Skip, "held")
			}
			if name == limit {
				for _, c := range bench.Cases() {
					if !slices.Contains(limitOnly, c.Name) {
						t.Skip = append(t.Skip, c.Name)
					}
				}
			}
		}
		all = append(all, t)
	}
	return all
}

// count is whose counters tell what a client sends.
func (st *backend) count() []string {
	if !st.isRedis() {
		return nil
	}
	var urls []string
	for _, h := range st.hosts {
		urls = append(urls, "redis://"+h)
	}
	return urls
}
