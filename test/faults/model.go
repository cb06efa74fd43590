package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// A modelInput is an acquisition or a release.
type modelInput struct {
	free  bool
	token int64
}

// modelState says whether the lock is held, and which token was granted last.
type modelState struct {
	held bool
	last int64
}

// model is the sequential specification of an exclusive lock.
var model = porcupine.Model{
	Init: func() any { return modelState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, c := state.(modelState), input.(modelInput)
		if !c.free {
			return !s.held && c.token > s.last, modelState{true, c.token}
		}
		if s.last == c.token {
			s.held = false
		}
		return true, s
	},
}

// windowSize is the number of operations after which a history is split, because the checker's time can grow
// exponentially.
const windowSize = 4000

// linearizable checks that the operations on an exclusive lock have a linearization with one holder at a time and
// rising tokens. A hold that was not released ends at some time before the next one begins.
func linearizable(h *history) (found []finding) {
	for name, holds := range h.holds {
		if kindOf(name).capacity != 1 {
			continue
		}
		var ops []porcupine.Operation
		for i, x := range holds {
			from, until := x.release.Start, x.release.End
			if x.release.Result != outcomeOK {
				from, until = cmp.Or(x.release.To, x.Start), math.MaxInt64
				if i+1 < len(holds) {
					until = holds[i+1].End
				}
			}
			ops = append(ops, porcupine.Operation{Input: modelInput{token: x.Token}, Call: int64(x.Start),
				Return: int64(x.End)},
				porcupine.Operation{Input: modelInput{free: true, token: x.Token}, Call: int64(from),
					Return: int64(max(until, from))})
		}
		slices.SortStableFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		for _, w := range windows(ops) {
			if r := porcupine.CheckOperationsTimeout(model, w, 20*time.Second); r != porcupine.Ok {
				found = append(found, finding{severity: lockBroken, name: name, from: instant(w[0].Call),
					at: instant(w[len(w)-1].Call), text: fmt.Sprintf("%d operations: %s", len(w), r)})
			}
		}
	}
	return found
}

// windows splits operations, sorted by their calls, at points where all earlier ones have returned and the lock is
// free.
func windows(ops []porcupine.Operation) (all [][]porcupine.Operation) {
	begin, latest, held := 0, int64(0), 0
	for i, o := range ops {
		if i-begin >= windowSize && held == 0 && o.Call > latest {
			all, begin = append(all, ops[begin:i]), i
		}
		if latest = max(latest, o.Return); o.Input.(modelInput).free {
			held--
		} else {
			held++
		}
	}
	return append(all, ops[begin:])
}
