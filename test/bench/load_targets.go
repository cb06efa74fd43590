package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
)

// A loadTarget is a bound on one figure of pawl with default options.
type loadTarget struct {
	figure string
	bound  float64
}

// higherIsBetter are the figures whose targets are lower bounds.
var higherIsBetter = []string{figureServed, figureUse, figureShare}

// targets returns the bounds that the cell must keep.
func (c *cell) targets() []loadTarget {
	if !isPawl(c.client) {
		return nil
	}
	noErrors := loadTarget{figureErrors, 0}
	overload := slices.Contains(overloadScenarios, c.scenario)
	switch {
	case c.backend.kind == "s3" && overload: // It only must not collapse. A handover can wait for two polls of a second.
		return []loadTarget{noErrors, {figureServed, 3}}
	case slices.Contains(loadOnlyKinds, c.backend.kind) && overload: // Nor must Kubernetes.
		return []loadTarget{noErrors, {figureServed, 15}}
	case slices.Contains(loadOnlyKinds, c.backend.kind):
		return nil
	case overload && c.backend.kind == "redlock":
		return []loadTarget{noErrors, {figureServed, 30}}
	case overload:
		return []loadTarget{noErrors, {figureServed, 35}}
	case c.scenario == busyFour:
		return []loadTarget{noErrors, {figureUse, 70}, {figureP99, 60}, {figureShare, 0.85}}
	case c.scenario == busySingle:
		return []loadTarget{noErrors, {figureFirst, starvationBound * float64(c.scenario.processes-1)}}
	}
	return []loadTarget{noErrors, {figureLongest, starvationBound * float64(c.scenario.processes-1)}}
}

// starvationBound is how many round trips a process may wait for each other busy process. A slice and a handover take
// about 13, so this fails if the others are all served twice before it.
const starvationBound = 25

// misses describes each target that the cell misses.
func (c *cell) misses() []string {
	var missed []string
	for _, t := range c.targets() {
		x := c.found[t.figure]
		met := x <= t.bound
		if slices.Contains(higherIsBetter, t.figure) {
			met = x >= t.bound
		}
		if met {
			continue
		}
		text := fmt.Sprintf("%v: %s %.4g, target %g (round trip %.0f ms)", c, t.figure, x, t.bound, c.found[figureRTT])
		if t.figure == figureErrors {
			text += fmt.Sprint(", such as: ", c.failure)
		}
		missed = append(missed, text)
	}
	return missed
}

func missesOf(cells []*cell) []string {
	var missed []string
	for _, c := range cells {
		missed = append(missed, c.misses()...)
	}
	return missed
}

// checkLoad measures pawl under load and fails if it misses a target.
//
// The figures are relative to the round trip of the same run, so a machine that is evenly busy hardly changes them, up
// to slowRoundTrip. A pause of the machine does, so a cell that misses a target is measured again, up to three times and
// beside fewer others.
func (n *network) checkLoad(ctx context.Context, w io.Writer) error {
	all := slices.DeleteFunc(n.cells([]string{"pawl"}, nil), func(c *cell) bool { return c.targets() == nil })
	cells := slices.Clone(all)
	for attempt := 1; attempt <= 4 && len(cells) > 0; attempt++ {
		if attempt > 1 {
			n.say("measuring again:\n" + strings.Join(missesOf(cells), "\n"))
		}
		if err := n.measureCells(ctx, cells, sideBySide/attempt); err != nil {
			return err
		}
		cells = slices.DeleteFunc(cells, func(c *cell) bool { return c.misses() == nil })
	}
	r := &loadReport{backends: n.backends, cells: all}
	fmt.Fprintf(w, "%s\n%s", r.overloadTable(), r.busyTable())
	if len(cells) > 0 {
		return fmt.Errorf("targets under load missed:\n%s", strings.Join(missesOf(cells), "\n"))
	}
	return nil
}
