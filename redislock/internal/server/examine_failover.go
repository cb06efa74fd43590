package server

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
)

// This file has the advice of pawl doctor on what the loss of one server would cost, and on a degraded cluster. Its
// findings always pass, because deployments run pawl doctor --strict on such servers.

// maxDetectionMillis is how long the failure of a primary may go unnoticed if leases are to outlast the failover.
func maxDetectionMillis(ttl time.Duration) int64 { return (ttl / 6).Milliseconds() }

// detectionCost follows the advice to lower that time.
const detectionCost = " (but any command that blocks the server for that long then causes a failover)"

// examineFailover gives advice on a primary that has replicas and is not in a cluster.
func (s *Server) examineFailover(l *checkup.List, do node, ttl time.Duration) {
	info, _ := do.info("replication")
	if replicas, _ := strconv.Atoi(info["connected_slaves"]); replicas == 0 {
		return
	}
	sentinels := fmt.Sprintf("not checked: if Sentinels watch this server, set their down-after-milliseconds to %d or "+
		"less (the default is 30000), or a failover can outlast leases with a TTL of %v"+detectionCost,
		maxDetectionMillis(ttl), ttl)
	advice := append(s.replicaAdvice(do, info), sentinels)
	l.Fine("failover", "%s", strings.Join(advice, "; "))
}

// minPrimaries is the smallest cluster in which a majority of the primaries outlives one of them.
const minPrimaries = 3

// countOwners returns how many primaries have slots. Only those vote in a failover.
func countOwners(all []primary) (n int) {
	for _, p := range all {
		if !p.noSlots {
			n++
		}
	}
	return n
}

// examineClusterFailover gives advice on a cluster that has a number of primaries, of which nodes respond.
func (s *Server) examineClusterFailover(l *checkup.List, nodes []primary, primaries int, ttl time.Duration) {
	var advice []string
	for _, p := range nodes {
		info, _ := p.do.info("replication")
		for _, text := range slices.Concat(s.replicaAdvice(p.do, info), clusterAdvice(p.do, ttl)) {
			if !slices.Contains(advice, text) {
				advice = append(advice, text)
			}
		}
	}
	if primaries < minPrimaries {
		advice = append(advice, "there are fewer than three primaries: "+
			"unless a hosted service manages the cluster, no replica is promoted when one fails")
	}
	if len(advice) == 0 {
		l.Fine("failover", "the cluster's settings fit a TTL of %v", ttl)
		return
	}
	l.Fine("failover", "%s", strings.Join(advice, "; "))
}

// replicaAdvice reports a primary that has no replica to spare. A promoted replica has one replica fewer than its
// primary had, so the loss of either server then stops the locks.
func (s *Server) replicaAdvice(do node, info map[string]string) (advice []string) {
	const cost = "or its locks fail while any one of these servers is down, even after a failover"
	replicas, err := strconv.Atoi(info["connected_slaves"])
	if err != nil {
		return nil
	}
	if replicas == 0 {
		return []string{"a primary has no replica: add one, or its locks fail while it is down"}
	}
	good, err := strconv.Atoi(info["min_slaves_good_slaves"]) // only there if the setting is in use
	if err == nil && good <= do.minReplicas() {
		advice = append(advice, "min-replicas-to-write needs every replica of a primary: add a replica, "+cost)
	}
	if replicas <= s.opts.Replicas {
		advice = append(advice, "every replica of a primary must confirm each lock: add a replica, "+cost)
	}
	return advice
}

// clusterAdvice reports the settings of a node that make a failure last longer or block more locks.
func clusterAdvice(do node, ttl time.Duration) (advice []string) {
	advise := func(setting, value, remedy string) {
		state := "is " + value
		if value == "?" {
			state = "cannot be read"
		}
		advice = append(advice, setting+" "+state+": "+remedy)
	}
	limit := maxDetectionMillis(ttl)
	timeout := do.config("cluster-node-timeout")
	if millis, err := strconv.ParseInt(timeout, 10, 64); err != nil || millis > limit {
		advise("cluster-node-timeout", timeout,
			fmt.Sprintf("set it to %d or less, or a failover can outlast leases with a TTL of %v"+detectionCost, limit, ttl))
	}
	if coverage := do.config("cluster-require-full-coverage"); coverage != "no" {
		advise("cluster-require-full-coverage", coverage, "set it to no, or a dead node blocks the locks of all nodes")
	}
	return advice
}

// These match in the response to CLUSTER NODES, whose lines begin with "ID address@bus flags".
var (
	openSlot   = regexp.MustCompile(`\[(\d+)-[<>]-`) // "[7->-ID]" is migrating, and "[7-<-ID]" importing
	failedNode = regexp.MustCompile(`(?m)^\w+ ([^@ ]*)\S* \S*\bfail[, ]`)
)

// examineCluster names failed nodes and open slots. It reads every primary, since each reports only its own open slots.
func examineCluster(l *checkup.List, nodes []primary) {
	failed, open := map[string]bool{}, map[string]bool{}
	for _, p := range nodes {
		table, err := p.do("CLUSTER", "NODES")
		if err != nil {
			l.Fine("cluster", "not checked: failed nodes and open slots, which need CLUSTER NODES: %v", err)
			return
		}
		for _, m := range failedNode.FindAllStringSubmatch(table.String(), -1) {
			failed[m[1]] = true
		}
		for _, m := range openSlot.FindAllStringSubmatch(table.String(), -1) {
			open[m[1]] = true
		}
	}

	list := func(set map[string]bool) string { return strings.Join(slices.Sorted(maps.Keys(set)), ", ") }
	var faults []string
	if len(failed) > 0 {
		faults = append(faults, "these nodes are down: "+list(failed)+" (restart or replace them)")
	}
	if len(open) > 0 {
		faults = append(faults, "these slots are open: "+list(open)+
			" (their locks can fail until the resharding ends, so run redis-cli --cluster fix if it was interrupted)")
	}

	if len(faults) == 0 {
		l.Fine("cluster", "no node is known to be down, and no slot is open")
		return
	}
	l.Fine("cluster", "%s", strings.Join(faults, "; "))
}
