package compat

import (
	"crypto/rand"
	"slices"
	"testing"
	"time"
)

// TestProcesses runs every scenario between a process of the latest release and a new one, in both directions, on every backend and layout.
func TestProcesses(t *testing.T) {
	t.Parallel()
	eachLayout(t, []*release{latest}, func(t *testing.T, _ string, l layout) { runScenarios(t, l, latest, scenarios) })
}

// TestJobsWithoutChanges runs the scenarios that share a job's history with a process of beforeJobChanges.
func TestJobsWithoutChanges(t *testing.T) {
	t.Parallel()
	jobs := slices.DeleteFunc(slices.Clone(scenarios), func(s scenario) bool { return !slices.Contains(s.needs, "histories") })
	eachLayout(t, []*release{beforeJobChanges}, func(t *testing.T, _ string, l layout) { runScenarios(t, l, beforeJobChanges, jobs) })
}

// pair is two processes of different versions on one backend. The first one writes, the second one reads.
type pair struct {
	*testing.T
	layout        layout
	old           *tree
	first, second *peer
	kinds         []string // what the release supports in this layout
	name          string   // of a lock that nobody has used
}

// scenario is one check on a pair. It applies where the release supports all that it needs.
type scenario struct {
	name  string
	needs []string
	run   func(p pair)
}

var scenarios = []scenario{
	{"mutex", nil, excludes("mutex", "mutex")},
	{"spellings", []string{"records"}, spellingsAgree},
	{"stripe", nil, excludes("stripe", "stripe")},
	{"fair", []string{"fair"}, excludes("fair", "fair")},
	{"write-write", []string{"write"}, excludes("write", "write")},
	{"write-read", []string{"write"}, excludes("write", "read")},
	{"read-write", []string{"write"}, excludes("read", "write")},
	{"semaphore", []string{"semaphore"}, excludes("semaphore", "permit")},
	{"leader", []string{"leader"}, excludes("leader", "leader")},
	{"read-read", []string{"write"}, readersShare},
	{"permits", []string{"semaphore"}, permitsAddUp},
	{"fair-order", []string{"fair"}, queueIsShared},
	{"long-queue", []string{"fair"}, longQueueIsShared},
	{"other-kind", []string{"write"}, otherKindsAreRefused},
	{"contended-mutex", nil, contended("mutex")},
	{"contended-names", nil, contendedNames},
	{"contended-fair", []string{"fair"}, contended("fair")},
	{"contended-write", []string{"write"}, contended("write")},
	{"contended-permit", []string{"semaphore"}, contended("permit")},
	{"crash", nil, crashedHolder},
	{"inspect", nil, holderIsVisible},
	{"leader-value", []string{"leader"}, leaderIsVisible},
	{"force-release", []string{"force-release"}, forceRelease},
	{"raise", []string{"raise"}, raisedToken},
	{"min-hold", []string{"min-hold"}, minimumHold},
	{"ticket", []string{"detach"}, ticket},
	{"once", []string{"once"}, onceResult},
	{"tick", []string{"tick"}, tickIsDone("tick")},
	{"cron", []string{"cron"}, tickIsDone("cron")},
	{"history", []string{"cron", "histories"}, historyIsShared},
	{"job-calls", []string{"histories", "calls"}, callsShareTicks},
	{"job-reruns", []string{"histories", "calls"}, rerunIsShared},
	{"job-nodes", []string{"histories", "calls"}, nodesShareTicks},
	{"job-zone", []string{"histories", "calls"}, zoneIsShared},
	{"idempotency", []string{"once", "idempotency"}, responseIsReplayed},
	{"idempotency-failure", []string{"once", "idempotency"}, recordedFailureIsNotRepeated},
	{"idempotency-upload", []string{"once", "idempotency"}, uploadIsReplayed},
	{"idempotency-redirect", []string{"once", "idempotency"}, redirectedRequestRunsOnce},
	{"command", []string{"command"}, commandsExclude},
	{"nested", []string{"command"}, nestedRunJoins},
}

func runScenarios(t *testing.T, l layout, r *release, scenarios []scenario) {
	old, supported := r.tree(t), l.features(t, r)
	eachDirection(t, old, func(t *testing.T, first, second *tree) {
		var a, b *peer
		for _, s := range scenarios {
			if !supported.all(s.needs) {
				continue
			}
			if a == nil {
				a, b = l.connect(t, first, longTTL), l.connect(t, second, longTTL)
			}
			run := func(t *testing.T) { s.run(pair{t, l, old, a.within(t), b.within(t), supported.kinds(), newName()}) }
			if !t.Run(s.name, run) {
				a, b = nil, nil // they may still have requests in the background
			}
		}
	})
}

func (l layout) open(tr *tree, ttl time.Duration) request {
	return request{Op: "open", Kind: l.driver, Value: l.address, Name: tr.label, TTL: ttl}
}

// connect starts a process that uses the layout.
func (l layout) connect(t *testing.T, tr *tree, ttl time.Duration) *peer {
	p := startPeer(t, tr)
	p.do(l.open(tr, ttl))
	return p
}

func newName() string { return "n" + rand.Text()[:12] }
