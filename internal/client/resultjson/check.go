package resultjson

import (
	"fmt"
	"reflect"
	"slices"
	"sync"
)

// This file refuses a type before the work. It leaves to Marshal whatever may be absent from a result, such as the target
// of a field that is a pointer: a program that never sets that field loses nothing.

// Check returns an error if the type T shows that later callers would not get a result.
func Check[T any]() error { return cached(&checked, reflect.TypeFor[T](), check) }

var checked sync.Map

func check(t reflect.Type) error {
	root := rootOf(t)
	if f := fieldsAt(root); len(f.lost) > 0 && !f.anyKept {
		return fmt.Errorf("JSON keeps nothing of the result type %s, since its fields, such as %s, are unexported%s. "+
			"If later callers need no result, return struct{}", t, f.lost[0], advice)
	}
	if lost := alwaysLost(elementOf(root)); lost != "" {
		return fmt.Errorf("with the result type %s, later callers would not get %s%s", t, lost, advice)
	}
	return nil
}

// elementOf returns what a result such as *T or []*T consists of.
func elementOf(p position) position {
	var seen []reflect.Type // A type such as "type list []list" has no end.
	for (p.t.Kind() == reflect.Pointer || p.t.Kind() == reflect.Slice) && !hasMethods(p.t) && !slices.Contains(seen, p.t) {
		seen = append(seen, p.t)
		p = position{t: p.t.Elem(), access: addressable}
	}
	return p
}

// alwaysLost describes data that every value at p has, and that JSON cannot restore. It returns "" if there is none.
func alwaysLost(p position) string {
	switch kind := p.t.Kind(); {
	case p.marshalsItself() && hasBothMethods(p.t):
	case kind == reflect.Struct && layoutOf(p.t).isOpaque():
		return opaqueValue(p.t)
	case hasMethods(p.t):
	case kind == reflect.Chan, kind == reflect.Func, kind == reflect.Complex64, kind == reflect.Complex128:
		return "a " + p.t.String() + ", which JSON cannot encode"
	case kind == reflect.Array && p.t.Len() > 0:
		return alwaysLost(position{t: p.t.Elem(), access: p.access})
	case kind == reflect.Struct:
		for _, part := range layoutOf(p.t).parts {
			if part.isOptional() {
				continue
			}
			if lost := alwaysLost(position{t: part.Type, access: p.access}); lost != "" {
				return inField(p.t, part, lost)
			}
		}
	}
	return ""
}
