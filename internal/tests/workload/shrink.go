package workload

import (
	"context"
	"reflect"
	"slices"
	"strings"
)

// seedsPerEdit is how many seeds an edited program gets to fail. An edit changes the random decisions of a run.
const seedsPerEdit = 3

// Shrink returns a program with fewer steps, faults and options than p, for which fails is still true. It stops early
// when ctx ends.
func Shrink(ctx context.Context, p *Program, fails func(*Program) bool) *Program {
	for shrunk := true; shrunk; {
		shrunk = false
		for i := 0; i < len(edits(p)) && ctx.Err() == nil; {
			candidate := p.clone()
			edits(candidate)[i]()
			failed := false
			for n := 0; n < seedsPerEdit && !failed; n++ {
				candidate.Seed = p.Seed + uint64(n)
				failed = fails(candidate)
			}
			if failed {
				p = candidate
				shrunk = true
			} else {
				i++
			}
		}
	}
	return p
}

func (p *Program) clone() *Program {
	clone, err := Parse([]byte(p.String()))
	if err != nil {
		panic(err)
	}
	return clone
}

// edits returns the functions that each make p smaller in one way, those that remove the most first.
func edits(p *Program) []func() {
	all := slices.Concat(removals(&p.Steps), removals(&p.Faults))
	steps := flatten(p.Steps)
	for _, s := range steps {
		all = append(all, removals(&s.Nested)...)
		if s.Do == "all" && len(s.Locks) > 1 {
			all = append(all, removals(&s.Locks)...)
		}
		if s.MoreCallers > 1 {
			all = append(all, func() { s.MoreCallers /= 2 })
		}
	}
	all = slices.Concat(all, removals(&p.Options), resets(p))
	for _, s := range steps {
		all = append(all, resets(s)...)
	}
	for _, f := range p.Faults {
		all = append(all, resets(f)...)
	}
	return all
}

// removals returns an edit for each half of a long list, and for each element.
func removals[T any](list *[]T) []func() {
	var all []func()
	if half := len(*list) / 2; half > 1 {
		all = append(all, func() { *list = (*list)[:half] }, func() { *list = (*list)[half:] })
	}
	for i := range *list {
		all = append(all, func() { *list = slices.Delete(*list, i, i+1) })
	}
	return all
}

// resets returns an edit for each optional field of a struct that is set, except for lists.
func resets(pointer any) []func() {
	var all []func()
	for field, value := range reflect.ValueOf(pointer).Elem().Fields() {
		if strings.Contains(field.Tag.Get("json"), "omitzero") && value.Kind() != reflect.Slice && !value.IsZero() {
			all = append(all, value.SetZero)
		}
	}
	return all
}
