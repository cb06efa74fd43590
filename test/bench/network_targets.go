package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// checkDelay is the one-way delay at which round trips are checked. At defaultDelay, the processor time of a small
// machine adds up to a whole round trip to a figure. A real additional round trip shows at every delay.
const checkDelay = 2 * defaultDelay

// roundTripTargets are the most round trips that pawl should need at checkDelay, over any client library. For share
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
	caseFence: 3, caseFenceNew: 3, caseOnce: 5} // The statement that stores a result is prepared first.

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

// checkRoundTrips measures pawl and fails if a median misses its target.
func (n *network) checkRoundTrips(ctx context.Context, w io.Writer) (err error) {
	if err := n.setDelay(checkDelay); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.setDelay(defaultDelay)) }()

	rows := slices.DeleteFunc(n.rows(nil, nil), func(r *row) bool { return !r.hasTargets() })
	var found []*figures
	for _, r := range rows {
		found = append(found, &r.found)
	}
	err = measureMedians(found, func() error {
		n.say("measuring round trips")
		return n.measure(ctx, rows)
	})
	if err != nil {
		return err
	}
	errs := []error{printRows(w, rows)}
	for _, r := range rows {
		for _, name := range r.cases {
			if target, missed := r.misses(name); missed {
				errs = append(errs, fmt.Errorf("round-trip target missed: %s, %s: %s %.2f, target %.1f",
					r.backend.kind, r.client, name, r.found[name], target))
			}
		}
	}
	return errors.Join(errs...)
}
