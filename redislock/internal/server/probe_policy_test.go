package server

import (
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// infoOf parses fields such as "role:master maxmemory:0".
func infoOf(fields ...string) map[string]string {
	return parseInfo(strings.ReplaceAll(strings.Join(fields, " "), " ", "\n"))
}

const (
	unlimited = "maxmemory:0 maxmemory_policy:volatile-lru"
	refusing  = "maxmemory:100 maxmemory_policy:noeviction"
	volatile  = "maxmemory:100 maxmemory_policy:volatile-ttl"
	anyKey    = "maxmemory:100 maxmemory_policy:allkeys-lru"
	evicted   = "evicted_keys:7"
)

func TestDecideBackups(t *testing.T) {
	one := func(index indexState, info ...string) reading {
		return reading{info: infoOf(info...), oneServer: true, index: index}
	}
	cluster := func(index indexState, info ...string) reading {
		return reading{info: infoOf(info...), hasSlots: true, prefixFits: true, index: index}
	}
	proxy := func(index indexState, info ...string) reading { return reading{info: infoOf(info...), index: index} }
	with := func(r reading, change func(*reading)) reading {
		change(&r)
		return r
	}

	for name, c := range map[string]struct {
		reading reading
		place   place
		risk    *risk
	}{
		"no limit":                   {one(indexMissing, unlimited), nowhere, nil},
		"noeviction":                 {one(indexMissing, refusing), nowhere, nil},
		"Kvrocks":                    {one(indexMissing, "kvrocks_version:2"), nowhere, nil},
		"miniredis":                  {one(indexMissing, "total_connections_received:1 total_commands_processed:2"), nowhere, nil},
		"only the section stats":     {one(indexMissing, "total_commands_processed:2 expired_keys:0 evicted_keys:0 keyspace_hits:0"), oneIndex, nil},
		"a cache":                    {one(indexMissing, volatile), oneIndex, nil},
		"a cluster of caches":        {cluster(indexMissing, volatile), indexPerSlot, nil},
		"the node of slot 0 is down": {cluster(indexUnread, volatile), indexPerSlot, nil},
		"no INFO":                    {one(indexMissing), oneIndex, nil},
		"no policy in INFO":          {cluster(indexMissing, "maxmemory:100"), indexPerSlot, nil},
		"allkeys":                    {one(indexMissing, anyKey), nowhere, allKeys},
		"allkeys in a cluster":       {cluster(indexMissing, anyKey, evicted), nowhere, allKeys},

		"another process keeps them":     {one(indexFound, refusing), oneIndex, nil},
		"so it does in a cluster":        {cluster(indexFound, refusing), indexPerSlot, nil},
		"so it does under allkeys":       {one(indexFound, anyKey), oneIndex, allKeys},
		"it has found one server":        {proxy(indexFound, volatile), oneIndex, nil},
		"a server has evicted without":   {one(indexMissing, refusing, evicted), nowhere, nil},
		"a cluster has evicted":          {cluster(indexMissing, refusing, evicted), indexPerSlot, nil},
		"a cluster has never done so":    {cluster(indexMissing, refusing), nowhere, nil},
		"this Server keeps them already": {with(proxy(indexMissing, refusing), func(r *reading) { r.kept.place = oneIndex }), oneIndex, nil},

		"shards behind a proxy":   {proxy(indexMissing, volatile), nowhere, behindProxy},
		"a proxy that hides INFO": {proxy(indexMissing), nowhere, behindProxy},
		"a stray brace":           {with(cluster(indexFound, volatile), func(r *reading) { r.prefixFits = false }), nowhere, behindProxy},
		"the index is denied":     {one(indexDenied, volatile), nowhere, notAllowed},
		"writes are denied":       {with(one(indexFound, volatile), func(r *reading) { r.writeDenied = true }), oneIndex, notAllowed},
	} {
		p := decide(&c.reading)
		if risk := riskOf(p.eviction, p.backups); p.backups.place != c.place || risk != c.risk {
			t.Errorf("%s: the place is %d and the risk %v, want %d and %v", name, p.backups.place, risk, c.place, c.risk)
		}
	}
}

func TestDecideLoss(t *testing.T) {
	const (
		now      = driver.Instant(100 * time.Hour)
		ttl      = 10 * time.Second
		young    = "run_id:new role:master uptime_in_seconds:3"
		empty    = "aof_enabled:0 rdb_last_load_keys_loaded:0"
		promoted = "total_net_repl_input_bytes:500"
	)
	holds := evidence{runID: "old", ttl: ttl}
	clock := evidence{runID: "old", ttl: ttl, clock: 50}
	token := evidence{runID: "old", ttl: ttl, token: 60, granted: now}
	lost := loss{true, ttl}

	for name, c := range map[string]struct {
		reading reading
		want    loss
	}{
		"the first probe":       {reading{info: infoOf(young, empty)}, loss{}},
		"the same run":          {reading{info: infoOf(young, "run_id:old"), seen: clock}, loss{}},
		"no INFO":               {reading{seen: clock}, loss{}},
		"a replica":             {reading{info: infoOf(young, "role:slave"), seen: clock}, loss{}},
		"the leases have ended": {reading{info: infoOf(young, "uptime_in_seconds:31"), seen: clock}, loss{}},

		"an earlier clock":     {reading{info: infoOf(young), seen: clock, clock: 49}, lost},
		"the same clock":       {reading{info: infoOf(young), seen: clock, clock: 50}, loss{}},
		"no last token":        {reading{info: infoOf(young), seen: token, clock: 59, nameToken: 59}, lost},
		"the clock has it":     {reading{info: infoOf(young), seen: token, clock: 60}, loss{}},
		"the name has it":      {reading{info: infoOf(young), seen: token, nameToken: 60}, loss{}},
		"its key has expired":  {reading{info: infoOf(young), seen: token, at: now.Add(13 * time.Hour)}, loss{}},
		"no key was loaded":    {reading{info: infoOf(young, empty), seen: holds}, lost},
		"and no hold was seen": {reading{info: infoOf(young, empty), seen: evidence{runID: "old"}}, loss{}},
		"a key was loaded":     {reading{info: infoOf(young, empty, "rdb_last_load_keys_loaded:1"), seen: holds}, loss{}},
		"a snapshot was":       {reading{info: infoOf(young, empty, "master_replid2:1f"), seen: holds}, loss{}},
		"an append-only file":  {reading{info: infoOf(young, empty, "aof_enabled:1"), seen: holds}, loss{}},

		"a failover without a granted token": {reading{info: infoOf(young, promoted), seen: token, clock: 59}, lost},
		"or without unconfirmed ones":        {reading{info: infoOf(young, promoted), seen: clock, clock: 49}, loss{}},

		"the marker of another process": {reading{info: infoOf(young), marker: "10000"}, lost},
		"a shorter one":                 {reading{info: infoOf(young), marker: "5", seen: clock}, lost},
		"a loss that was found earlier": {reading{info: infoOf(young), lost: lost}, lost},
	} {
		c.reading.at = max(c.reading.at, now)
		if got := decide(&c.reading).loss; got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestDecideReplicas(t *testing.T) {
	const primary = "role:master master_repl_offset:90"
	for name, c := range map[string]struct {
		info     map[string]string
		replicas int
		loading  bool
	}{
		"two":               {infoOf(primary, "slave0:state=online,offset=90,lag=0 slave1:state=online,offset=90,lag=0"), 2, false},
		"two that stall":    {infoOf(primary, "slave0:state=online,offset=14,lag=9 slave1:state=online,offset=14,lag=9"), 2, false},
		"two that load":     {infoOf(primary, "slave0:state=online,offset=0,lag=0 slave1:state=online,offset=0,lag=0"), 0, true},
		"one gets its copy": {infoOf(primary, "slave0:state=send_bulk,offset=0,lag=0 slave1:state=online,offset=90,lag=0"), 1, false},
		"a placeholder":     {infoOf(primary, "slave0:ip=0.0.0.0,port=0,state=online,offset=0,lag=0"), 0, false},
		"before any write":  {infoOf(primary, "master_repl_offset:0 slave0:state=online,offset=0,lag=0"), 1, false},
		"of a replica":      {infoOf(primary, "role:slave slave0:state=online,offset=90,lag=0"), 0, false},
	} {
		if p := decide(&reading{info: c.info}); p.replicas != c.replicas || p.loading != c.loading {
			t.Errorf("%s: %d can confirm and loading is %t, want %d and %t", name, p.replicas, p.loading, c.replicas, c.loading)
		}
	}
}
