package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// roundTripTargets are the most round trips that pawl should need at defaultDelay, over any client library. For share
// it is the least, and for a transaction it is the most that pawl should add to the plain one.
var roundTripTargets = map[string]figures{
	"redis": {caseCycle: 2.3, caseConcurrent: 2.4, caseHandover: 2.4, caseGap: 2.5, caseShare: 0.8},
	// A new name takes one round only if its requests arrive within 1 ms. With 16 at once, that depends on the machine.
	"redlock": {caseCycle: 2.4, caseConcurrent: 3.6, caseHandover: 5, caseGap: 5, caseShare: 0.5},
	"postgres": {caseCycle: 2.4, caseConcurrent: 2.6, caseHandover: 2.5, caseGap: 3.3, caseShare: 0.7,
		caseFence: 1, caseFenceNew: 1, caseOnce: 2},
	"mariadb":   mysqlTargets,
	"mysql-8.4": mysqlTargets,
	"etcd":      {caseCycle: 2.5, caseConcurrent: 2.5, caseHandover: 2.5, caseGap: 2.6, caseShare: 0.8},
	"zk":        {caseCycle: 3.3, caseConcurrent: 3.3, caseHandover: 3.4, caseGap: 3.4, caseShare: 0.8},
}

var mysqlTargets = figures{caseCycle: 2.4, caseConcurrent: 2.6, caseHandover: 4.5, caseGap: 5, caseShare: 0.7,
	caseFence: 3, caseFenceNew: 3, caseOnce: 4}

// hasTargets reports whether the row measures pawl, and not a peer.
func (r *row) hasTargets() bool { return isPawl(r.client) || r.client == transactionClient }

// misses reports whether a figure was measured and misses its target, and returns that target.
func (r *row) misses(name string) (target float64, missed bool) {
	target, ok := roundTripTargets[r.backend.kind][name]
	x, measured := r.found[name]
	switch {
	case !ok || !measured || !r.hasTargets():
		return 0, false
	case name == caseShare:
		return target, x < target
	case r.client == transactionClient:
		// Statements are sequential, so the difference is a whole number, apart from the time that they take to run.
		plain := r.found[casePlain]
		return plain + target, math.Round(x-plain) > target
	}
	return target, x > target
}

// checkNetwork checks the targets that are measured through the relay.
func checkNetwork(ctx context.Context, w io.Writer, kinds []string, say func(string)) error {
	s := &testkit.Standalone{}
	defer s.Close()
	n, err := startNetwork(s, kinds, defaultDelay, say)
	if err != nil {
		return err
	}
	return errors.Join(n.checkRoundTrips(ctx, w), n.checkLoad(ctx, w))
}

// checkRoundTrips measures pawl and fails if it misses a target.
//
// A busy machine can only add time. So a miss is measured again with a longer delay, of which the machine's part is a
// smaller fraction. A real extra round trip shows at every delay.
func (n *network) checkRoundTrips(ctx context.Context, w io.Writer) error {
	defer n.setDelay(defaultDelay)
	rows := n.rows(nil, nil)
	keep := func(wanted func(r *row, name string) bool) {
		for _, r := range rows {
			r.cases = slices.DeleteFunc(r.cases, func(name string) bool { return !wanted(r, name) })
		}
		rows = slices.DeleteFunc(rows, func(r *row) bool { return len(r.cases) == 0 })
	}
	keep(func(r *row, name string) bool { return r.hasTargets() && name != casePlain })
	for attempt := 1; ; attempt++ {
		if err := n.measure(ctx, rows); err != nil {
			return err
		}
		for _, r := range rows {
			maps.DeleteFunc(r.found, func(name string, _ float64) bool {
				return name != casePlain && !slices.Contains(r.cases, name)
			})
		}
		if err := printRows(w, rows); err != nil {
			return err
		}
		keep(func(r *row, name string) bool { _, missed := r.misses(name); return missed })
		if len(rows) == 0 {
			return nil
		}
		var missed []string
		for _, r := range rows {
			missed = append(missed, fmt.Sprintf("%s, %s: %s", r.backend.kind, r.client, strings.Join(r.cases, ", ")))
		}
		if attempt == 4 {
			return fmt.Errorf("round-trip targets missed: %s", strings.Join(missed, "; "))
		}
		n.setDelay(defaultDelay << attempt)
		n.say(fmt.Sprintf("measuring again with a round trip of %v: %s", n.rtt, strings.Join(missed, "; ")))
	}
}
