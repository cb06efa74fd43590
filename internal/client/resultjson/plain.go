package resultjson

import (
	"reflect"
	"slices"
	"sync"
	"time"
)

// This file finds the types whose results need no comparison. A type that it does not know is not plain.

var plainTypes sync.Map

// isPlain reports whether package json restores every value of t that it can encode, if its strings are UTF-8.
func isPlain(t reflect.Type) bool {
	return cached(&plainTypes, t, func(t reflect.Type) bool { return plainSearch{}.isPlain(t) })
}

// plainSearch has the types that were visited, so that a recursive type ends.
type plainSearch map[reflect.Type]bool

var timeType = reflect.TypeFor[time.Time]()

func (s plainSearch) isPlain(t reflect.Type) bool {
	if s[t] || t == timeType {
		return true
	}
	s[t] = true
	if hasMethods(t) {
		return false
	}

	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return s.isPlain(t.Elem())
	case reflect.Map:
		return isScalar(t.Key()) && s.isPlain(t.Key()) && s.isPlain(t.Elem())
	case reflect.Struct:
		l := layoutOf(t)
		return !l.isOpaque() && !l.irregular && !slices.ContainsFunc(l.parts, func(p part) bool { return !s.isPlainPart(p) })
	}
	return isScalar(t)
}

func (s plainSearch) isPlainPart(p part) bool {
	for _, option := range p.options {
		switch option {
		case "", "omitempty", "string":
		case "omitzero":
			if p.Type != timeType && implements[interface{ IsZero() bool }](reflect.PointerTo(withoutPointer(p.Type))) {
				return false
			}
		default:
			return false
		}
	}
	return !p.omitted && s.isPlain(p.Type)
}

// isScalar reports whether t is a boolean, a real number or a string.
func isScalar(t reflect.Type) bool {
	return reflect.Bool <= t.Kind() && t.Kind() <= reflect.Float64 || t.Kind() == reflect.String
}
