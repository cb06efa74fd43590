package resultjson

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unsafe"
)

// shape is a type, its random values, and what a caller sees of them. The last is the oracle. It is put together with the
// type, and uses nothing of this package.
type shape struct {
	t    reflect.Type
	fill func(r *rand.Rand, v reflect.Value)
	show func(v reflect.Value) string
}

// isNull reports whether package json writes v as null, and a caller sees the same after it has read that.
func (s shape) isNull(v reflect.Value) (is bool) {
	defer func() { _ = recover() }()
	replay := reflect.New(s.t)
	text, _ := json.Marshal(v.Addr().Interface())
	return string(text) == "null" && json.Unmarshal(text, replay.Interface()) == nil && s.show(replay.Elem()) == s.show(v)
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func leaf[T any](show func(T) string, values ...T) shape {
	return shape{
		t:    reflect.TypeFor[T](),
		fill: func(r *rand.Rand, v reflect.Value) { v.Set(reflect.ValueOf(values).Index(r.IntN(len(values)))) },
		show: func(v reflect.Value) string {
			value, _ := v.Interface().(T) // A nil interface is no T.
			return show(value)
		},
	}
}

func randomShape(r *rand.Rand, depth int) shape {
	if depth == 0 {
		return pick(r, pick(r, leaves, leaves, keyLeaves)...)
	}
	inner := func() shape { return randomShape(r, r.IntN(depth)) }
	switch r.IntN(7) {
	case 0:
		return pointerTo(inner())
	case 1:
		element := inner()
		return listOf(reflect.SliceOf(element.t), element)
	case 2:
		element := inner()
		return listOf(reflect.ArrayOf(1+r.IntN(2), element.t), element)
	case 3:
		return mapOf(pick(r, keyLeaves...), inner())
	}
	return randomStruct(r, depth)
}

func pointerTo(target shape) shape {
	return shape{
		t: reflect.PointerTo(target.t),
		fill: func(r *rand.Rand, v reflect.Value) {
			if r.IntN(4) > 0 {
				v.Set(reflect.New(target.t))
				target.fill(r, v.Elem())
			}
		},
		show: func(v reflect.Value) string {
			if v.IsNil() || target.isNull(v.Elem()) {
				return "nil"
			}
			return "&" + target.show(v.Elem())
		},
	}
}

func listOf(t reflect.Type, element shape) shape {
	return shape{
		t: t,
		fill: func(r *rand.Rand, v reflect.Value) {
			if n := r.IntN(4) - 1; t.Kind() == reflect.Slice && n >= 0 {
				v.Set(reflect.MakeSlice(t, n, n))
			}
			for _, e := range v.Seq2() {
				element.fill(r, e)
			}
		},
		show: func(v reflect.Value) string {
			var shown []string
			for _, e := range v.Seq2() {
				shown = append(shown, element.show(e))
			}
			return fmt.Sprint(len(shown), shown)
		},
	}
}

func mapOf(key, element shape) shape {
	return shape{
		t: reflect.MapOf(key.t, element.t),
		fill: func(r *rand.Rand, v reflect.Value) {
			n := r.IntN(4) - 1
			if n >= 0 {
				v.Set(reflect.MakeMap(v.Type()))
			}
			for range n {
				v.SetMapIndex(key.random(r), element.random(r))
			}
		},
		show: func(v reflect.Value) string {
			var shown []string
			for k, e := range v.Seq2() {
				shown = append(shown, key.show(k)+":"+element.show(e))
			}
			slices.Sort(shown)
			return fmt.Sprint(shown)
		},
	}
}

// randomStruct has few names, so that those of its fields and of embedded ones collide.
func randomStruct(r *rand.Rand, depth int) shape {
	var fields []reflect.StructField
	var shapes []shape
	for i, name := range []string{"A", "B", "Id", "ID"}[r.IntN(4):] {
		s := randomShape(r, r.IntN(depth))
		tag := pick(r, "", "", "", "", "A", "id", "ID", "-,", "a'b") + pick(r, "", "", "", ",omitempty", ",omitzero", ",string")
		field := reflect.StructField{Name: name, Tag: reflect.StructTag(fmt.Sprintf("json:%q", tag))}
		switch choice := r.IntN(10); {
		case choice < 3 && depth > 1:
			s = randomStruct(r, depth-1)
			if choice == 0 {
				s = pointerTo(s)
			}
			field.Anonymous, field.Tag = true, pick(r, "", "", field.Tag)
		case choice == 3 && i > 0:
			field.Tag = `json:"-"`
		case choice == 4 && i > 0:
			field.Name, field.PkgPath, field.Tag = "cache"+name, "shop", ""
		}
		fields, shapes = append(fields, field), append(shapes, s)
	}
	return structOf(fields, shapes)
}

// structOf gives each field the type of its shape. A caller sees those that are exported, and not tagged "-".
func structOf(fields []reflect.StructField, shapes []shape) shape {
	var shown []int
	for i, field := range fields {
		fields[i].Type = shapes[i].t
		if field.PkgPath == "" && field.Tag != `json:"-"` {
			shown = append(shown, i)
		}
	}
	return shape{
		t: reflect.StructOf(fields),
		fill: func(r *rand.Rand, v reflect.Value) {
			for i, s := range shapes {
				s.fill(r, reflect.NewAt(s.t, unsafe.Pointer(v.Field(i).UnsafeAddr())).Elem())
			}
		},
		show: func(v reflect.Value) string {
			var parts []string
			for _, i := range shown {
				parts = append(parts, shapes[i].show(v.Field(i)))
			}
			return "{" + strings.Join(parts, ", ") + "}"
		},
	}
}

func (s shape) random(r *rand.Rand) reflect.Value {
	v := reflect.New(s.t).Elem()
	s.fill(r, v)
	return v
}

// survivesJSON reports whether package json alone restores v.
func (s shape) survivesJSON(v reflect.Value) (survives bool) {
	defer func() { _ = recover() }()
	replay := reflect.New(s.t)
	text, err := json.Marshal(v.Interface())
	return err == nil && json.Unmarshal(text, replay.Interface()) == nil && s.show(replay.Elem()) == s.show(v)
}

func TestRetryGetsTheResultOrTheFirstCallerAnError(t *testing.T) {
	const types = 5000
	counts := map[string]int{}
	for seed := range uint64(types) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := randomShape(r, r.IntN(4))
		counts[wantPromiseKept(t, seed, r, s)]++
	}
	for _, outcome := range []string{"refused", "told", "plain", "compared"} {
		if counts[outcome] < types/20 {
			t.Errorf("few types are %s: %v", outcome, counts)
		}
	}
}

// Random types have each of these combinations too rarely.
func TestEachLeafWithEachTag(t *testing.T) {
	for i, s := range leaves {
		seed := uint64(i)
		r := rand.New(rand.NewPCG(seed, 0))
		field := func(s shape, f reflect.StructField) shape { return structOf([]reflect.StructField{f}, []shape{s}) }
		embedPointer := func(s shape) shape { return field(pointerTo(s), reflect.StructField{Name: "E", Anonymous: true}) }
		for _, s := range []shape{s, pointerTo(s), mapOf(keyLeaves[0], s), pointerTo(listOf(reflect.SliceOf(s.t), s))} {
			for _, option := range []reflect.StructTag{"", "omitempty", "omitzero", "string", "embed"} {
				s := field(s, reflect.StructField{Name: "A", Tag: `json:",` + option + `"`})
				wantPromiseKept(t, seed, r, s)
				wantPromiseKept(t, seed, r, embedPointer(embedPointer(s)))
			}
		}
	}
}

// wantPromiseKept checks some results of one type, and returns what became of the last.
func wantPromiseKept(t *testing.T, seed uint64, r *rand.Rand, s shape) (outcome string) {
	t.Helper()
	if check(s.t) != nil {
		wantLossyValue(t, seed, r, s)
		return "refused"
	}
	for range 12 {
		outcome = wantReplayOrError(t, seed, s, s.random(r))
	}
	return outcome
}

// wantReplayOrError checks one result, and returns what became of it.
func wantReplayOrError(t *testing.T, seed uint64, s shape, v reflect.Value) (outcome string) {
	t.Helper()
	text, err := marshal(s.t, v.Interface(), func(string, ...any) {})
	if err != nil {
		if s.survivesJSON(v) {
			t.Errorf("seed %d: JSON restores %s, but: %v", seed, s.show(v), err)
		}
		return "told"
	}

	replay := reflect.New(s.t)
	err = Unmarshal(text, replay.Interface())
	if got, want := s.show(replay.Elem()), s.show(v); err != nil || got != want {
		t.Errorf("VIOLATION: seed %d: a %s is stored as %s, and replayed as\n%s (%v), want\n%s", seed, s.t, text, got, err, want)
	}
	if isPlain(s.t) {
		return "plain"
	}
	return "compared"
}

// wantLossyValue checks that a type is refused for a reason.
func wantLossyValue(t *testing.T, seed uint64, r *rand.Rand, s shape) {
	t.Helper()
	for range 200 {
		if !s.survivesJSON(s.random(r)) {
			return
		}
	}
	t.Errorf("seed %d: JSON restores each value, but: %v", seed, check(s.t))
}
