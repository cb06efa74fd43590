package server

import (
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file decides what follows from a probe, without I/O: whether backups are kept and where, whether grants wait, and
// how many replicas can confirm them. probe_reading.go gathers its input, and probe_policy_test.go has a row for each
// rule.

// reading is what a probe has read from a primary, and what its Server knew before.
type reading struct {
	at            driver.Instant
	info          map[string]string // of INFO; empty if the server hides it
	infoInScripts bool              // otherwise it comes from a plain command

	oneServer   bool // a standalone server has all keys
	hasSlots    bool // each hash slot has its server
	prefixFits  bool // the braces of the prefix, if it has any, let an index be in any slot
	index       indexState
	writeDenied bool    // the user may not write backups
	kept        backups // by this Server so far

	clock     int64  // the value of the clock key
	nameToken int64  // that of seen.tokenKey, if needsNameToken
	marker    string // that of Server.markerKey
	seen      evidence
	lost      loss // as found earlier in this run of the server
}

// indexState is what a probe has found at Server.mainIndex.
type indexState uint8

const (
	indexUnread indexState = iota // its node has never responded
	indexMissing
	indexFound
	indexDenied
)

// policy is what requests to a primary do until its next probe.
type policy struct {
	backups  backups
	eviction eviction
	loss     loss
	replicas int  // that can confirm a request by default
	loading  bool // further ones are loading their first copy
}

func decide(r *reading) policy {
	p := policy{eviction: evictionOf(r.info), loss: r.loss()}
	p.backups = backups{place: r.place(p.eviction), denied: r.index == indexDenied || r.writeDenied}

	offsets, loading := replicaOffsets(r.info)
	p.replicas, p.loading = len(offsets), loading
	return p
}

// eviction says which keys a server deletes when it is full.
type eviction uint8

const (
	evictsNothing eviction = iota
	evictsKeysWithTTL
	evictsAnyKey
	evictionUnknown // it counts as evictsKeysWithTTL, the default of the services that hide their policy
)

func evictionOf(info map[string]string) eviction {
	switch policy := info["maxmemory_policy"]; {
	case productOf(info) != likeRedis, info["maxmemory"] == "0", policy == "noeviction":
		return evictsNothing
	case policy == "":
		return evictionUnknown
	case strings.HasPrefix(policy, "volatile-"):
		return evictsKeysWithTTL
	}
	return evictsAnyKey
}

// place says where the index of the backups is.
type place uint8

const (
	nowhere place = iota // no backups are kept
	oneIndex
	indexPerSlot
)

// backups says what the scripts of a Server do about backups, on all its primaries.
type backups struct {
	place  place
	denied bool // by the user's privileges. If there is a place, scripts that only read still use it.
}

// areKept reports whether scripts write backups.
func (b backups) areKept() bool { return b.place != nowhere && !b.denied }

// place returns where backups are kept. Once any process has begun to keep them, all do, whatever the policy is by then:
// a backup may be all that is left of a result.
func (r *reading) place(e eviction) place {
	possible := nowhere
	switch {
	case r.hasSlots && r.prefixFits:
		possible = indexPerSlot
	case r.oneServer, !r.hasSlots && r.index == indexFound: // Its writer has found one server.
		possible = oneIndex
	}

	// A cluster can have backups without the main index, if they are from before that was written.
	hasEvicted := r.hasSlots && leadingNumber(r.info["evicted_keys"]) > 0
	switch {
	case r.kept.place != nowhere:
		return r.kept.place
	case r.index == indexDenied:
		return nowhere
	case r.index == indexFound, e == evictsKeysWithTTL, e == evictionUnknown, e == evictsNothing && hasEvicted:
		return possible
	}
	return nowhere
}

// risk is a reason why a server may evict a result for good.
type risk struct{ cause, remedy string }

var (
	allKeys = &risk{"its maxmemory-policy, such as allkeys-lru, can evict any key",
		"set maxmemory-policy to volatile-lru (a full server then refuses writes if the application's keys have no TTL)"}
	behindProxy = &risk{"pawl keeps no backups with shards behind a proxy, Options.NoMerging or braces in the prefix " +
		"that are no hash tag", "set maxmemory-policy to noeviction, or give the locks another server"}
	notAllowed = &risk{"its user lacks the privileges to keep backups",
		"grant the privileges that the package documentation of redislock lists"}
)

// riskOf returns nil if results are safe.
func riskOf(e eviction, b backups) *risk {
	switch {
	case e == evictsNothing:
		return nil
	case e == evictsAnyKey:
		return allKeys
	case b.denied:
		return notAllowed
	case b.place == nowhere:
		return behindProxy
	}
	return nil
}

// loss says whether the present run of a server lacks data of an earlier primary.
type loss struct {
	found bool
	ttl   time.Duration // the longest TTL that the lost holds are known to have had
}

func (r *reading) loss() loss {
	l := r.lost
	if r.marker != "" {
		l = loss{true, max(l.ttl, time.Duration(leadingNumber(r.marker))*time.Millisecond)}
	}
	if r.lacksData() {
		l = loss{true, max(l.ttl, r.seen.ttl)}
	}
	return l
}

// lacksData reports whether a primary that has just started lacks what this Server has seen of an earlier one.
func (r *reading) lacksData() bool {
	neverReplicated := strings.Trim(r.info["master_replid2"], "0") == ""
	startedEmpty := r.info["aof_enabled"] == "0" && r.info["rdb_last_load_keys_loaded"] == "0" && neverReplicated // Redis 7
	switch {
	case !r.isNewRun():
		return false
	case r.needsNameToken() && r.nameToken < r.seen.token:
		return true
	case wasReplica(r.info): // The old primary's clock also has the tokens of the grants that no replica has confirmed.
		return false
	}
	return r.clock < r.seen.clock || startedEmpty && r.seen.ttl > 0
}

// isNewRun reports whether the server is another primary than at the last probe, and so young that a loss would matter.
func (r *reading) isNewRun() bool {
	return r.isYoungPrimary() && r.seen.runID != "" && r.seen.runID != r.info["run_id"]
}

func (r *reading) isYoungPrimary() bool {
	return r.info["run_id"] != "" && r.info["role"] != "slave" && uptimeOf(r.info) < maxHoldBack
}

// needsNameToken reports whether the last token that this Server was granted must be in the key of its name.
func (r *reading) needsNameToken() bool {
	return r.isNewRun() && r.clock < r.seen.token && r.at.Sub(r.seen.granted) <= maxTokenAge
}

// uptimeOf returns for how long a server has run at least. It reports up to a second too much.
func uptimeOf(info map[string]string) time.Duration {
	return time.Duration(max(leadingNumber(info["uptime_in_seconds"])-1, 0)) * time.Second
}

// wasReplica reports whether a server has had a primary since its start. Redis 6.2 does not tell. A second replication
// ID would not show that, since a primary also gets one from its snapshot.
func wasReplica(info map[string]string) bool {
	return leadingNumber(info["total_net_repl_input_bytes"]) > 0
}

// replicaOffsets returns the offsets that the replicas of a primary have acknowledged. A replica that is loading its
// first copy can confirm nothing, although the primary lists it as online, with the offset 0. One without a port may stay
// like that for ever: it is a tool that reads the stream, or the placeholder of a hosted service.
func replicaOffsets(info map[string]string) (offsets []int64, anyLoading bool) {
	for i := 0; info["role"] == "master" && info["slave"+strconv.Itoa(i)] != ""; i++ {
		address, text, online := strings.Cut(info["slave"+strconv.Itoa(i)], "state=online,offset=")
		switch offset := leadingNumber(text); {
		case !online:
		case offset == 0 && info["master_repl_offset"] != "0":
			anyLoading = anyLoading || !strings.Contains(address, ",port=0,")
		default:
			offsets = append(offsets, offset)
		}
	}
	return offsets, anyLoading
}

// leadingNumber returns the decimal number that text begins with, or 0.
func leadingNumber(text string) int64 {
	n, _ := strconv.ParseInt(text[:len(text)-len(strings.TrimLeft(text, "0123456789"))], 10, 64)
	return n
}
