package workload

import (
	"reflect"
	"slices"
	"testing"
)

var everything = Target{Backend: "test", Kinds: []Kind{Exclusive, Fair, Read, Write, Permits, Leader, Once},
	Servers: []int{3}, Options: []string{"option"}, Faults: []FaultKind{{"event", false}, {"condition", true}}}

func TestSeedDecidesProgram(t *testing.T) {
	for seed := range uint64(20) {
		p := Generate(everything, seed)
		if again := Generate(everything, seed); !reflect.DeepEqual(p, again) {
			t.Fatalf("the seed %d gave\n%v\nand\n%v", seed, p, again)
		}
		if parsed, err := Parse([]byte(p.String())); err != nil || !reflect.DeepEqual(p, parsed) {
			t.Fatalf("%v\nwas parsed as\n%v, %v", p, parsed, err)
		}
	}
}

func TestGeneratorUsesEveryFieldAndOperation(t *testing.T) {
	used := map[string]bool{}
	note := func(pointer any) {
		v := reflect.ValueOf(pointer).Elem()
		for field, value := range v.Fields() {
			name := v.Type().Name() + "." + field.Name
			used[name] = used[name] || !value.IsZero()
		}
	}
	for _, op := range operations {
		used[op.name] = false
	}
	for seed := range uint64(300) {
		p := Generate(everything, seed)
		note(p)
		for _, s := range flatten(p.Steps) {
			note(s)
			used[s.Do] = true
		}
		for _, f := range p.Faults {
			note(f)
		}
	}
	for name, ok := range used {
		if !ok {
			t.Errorf("no program uses %s", name)
		}
	}
}

func TestShrinkKeepsOnlyWhatFails(t *testing.T) {
	fails := func(p *Program) bool {
		return slices.ContainsFunc(p.Steps, func(s *Step) bool { return s.Do == "once" && s.Wait > 0 })
	}
	seed := uint64(0)
	for !fails(Generate(everything, seed)) {
		seed++
	}
	p := Shrink(t.Context(), Generate(everything, seed), fails)
	want := &Step{Do: "once", Locks: p.Steps[0].Locks, Wait: p.Steps[0].Wait}
	if len(p.Steps) != 1 || len(p.Faults) != 0 || len(p.Steps[0].Nested) != 0 {
		t.Fatalf("got %v", p)
	}
	p.Steps[0].Nested = nil
	if !reflect.DeepEqual(p.Steps[0], want) {
		t.Errorf("got %v", p)
	}
}
