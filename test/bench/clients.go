package main

import (
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// rawSocket is not a lock. It shows the most that the server can do.
const rawSocket = "limit: raw socket"

// tableLock is a lock made of INSERT and DELETE.
const tableLock = "table, every 10 ms"

// openers are all clients, by their names in the results.
var openers = map[string]bench.Opener{
	"pawl":                   openByURL,
	pawlFair:                 openWith(lockFair),
	pawlElection:             openWith(campaign),
	pawlGoRedis:              openGoRedis,
	pawlPgx:                  openPgx,
	pawlPooled:               openPgx,
	"SET NX PX, every 10 ms": openPolling,
	"redsync":                openRedsync,
	"bsm/redislock":          openBSM,
	"rueidislock":            openRueidislock,
	rawSocket:                openRaw,
	"concurrency.Mutex":      openConcurrency,
	"go-zookeeper Lock":      openZooLock,
	tableLock:                sqlTable{connections: 64}.open,
	"GET_LOCK":               openGetLock,
	"pg_advisory_lock":       openAdvisory,
	floorLock:                openFloor,
	notifyingFloor:           openNotifyingFloor,
}

// selected reports whether a client is among the wanted ones; none means all. Commas separate the names in the flag,
// so the part of a name before its comma is enough.
func selected(client string, wanted []string) bool {
	short, _, _ := strings.Cut(client, ",")
	return len(wanted) == 0 || slices.Contains(wanted, client) || slices.Contains(wanted, short)
}

// clients are the clients of each backend, pawl first.
var clients = map[string][]string{
	"redis":     {"pawl", pawlGoRedis, "rueidislock", "bsm/redislock", "redsync", "SET NX PX, every 10 ms", rawSocket},
	"redlock":   {"pawl", "redsync"},
	"etcd":      {"pawl", "concurrency.Mutex"},
	"zk":        {"pawl", "go-zookeeper Lock"},
	"mariadb":   {"pawl", "GET_LOCK", tableLock},
	"mysql-8.4": {"pawl", "GET_LOCK", tableLock},
	"postgres":  {"pawl", pawlPgx, "pg_advisory_lock", tableLock},
	"file":      {"pawl"},
	"mem":       {"pawl"},
}

// rawSocketCases are the only cases that apply to rawSocket.
var rawSocketCases = []string{"uncontended-1", "uncontended-16", "uncontended-256", "uncontended-1000"}

// pawlOnly are the cases that need features which no peer has.
var pawlOnly = []string{"read-mostly", "sem", "linger"}

// unrenewed are the clients that do not renew their leases, so the case held does not apply to them.
var unrenewed = []string{"bsm/redislock", "redsync", "SET NX PX, every 10 ms", tableLock}

// sendsSet are the clients that send SET as a command; the others call it only from scripts.
var sendsSet = []string{"redsync", "SET NX PX, every 10 ms", rawSocket}

// targets returns the wanted clients of a backend; none means all.
func targets(b *backend, wanted []string) []bench.Target {
	var all []bench.Target
	for _, name := range clients[b.kind] {
		if !selected(name, wanted) {
			continue
		}
		t := bench.Target{Client: name, Backend: b.kind, URL: b.urlFor(name), Count: b.counterURLs()}
		if !isPawl(name) {
			if slices.Contains(sendsSet, name) {
				t.Sends = []string{"set"}
			}
			t.Skip = slices.Clone(pawlOnly)
			if slices.Contains(unrenewed, name) {
				t.Skip = append(t.Skip, "held")
			}
			if name == rawSocket {
				for _, c := range casesNamed([]string{"all"}) {
					if !slices.Contains(rawSocketCases, c.Name) {
						t.Skip = append(t.Skip, c.Name)
					}
				}
			}
		}
		all = append(all, t)
	}
	return all
}

// counterURLs returns the servers whose request counters are read; nil means the URL of the client.
func (b *backend) counterURLs() []string {
	if !b.isRedis() {
		return nil
	}
	var urls []string
	for _, h := range b.hosts {
		urls = append(urls, "redis://"+h)
	}
	return urls
}
