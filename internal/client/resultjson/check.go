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
	if f := fieldsAt(rootOf(t)); len(f.lost) > 0 && !f.anyKept {
		return fmt.Errorf("JSON keeps nothing of the result type %s, since its fields, such as %s, are unexported%s. "+
			"If later callers need no result, return struct{}", t, f.lost[0], advice)
	}
	if lost := alwaysLost(elementOf(t)); lost != "" {
		return fmt.Errorf("with the result type %s, later callers would not get %s%s", t, lost, advice)
	}
	return nil
}

// elementOf returns what a result such as *T or []*T consists of.
func elementOf(t reflect.Type) reflect.Type {
	var seen []reflect.Type // A type such as "type list []list" has no end.
	for (t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice) && !hasMethods(t) && !slices.Contains(seen, t) {
		seen = append(seen, t)
		t = t.Elem()
	}
	return t
}

// alwaysLost describes data that every value of t has, and that JSON cannot restore. It returns "" if there is none.
func alwaysLost(t reflect.Type) string {
	switch kind := t.Kind(); {
	case hasBothMethods(t):
	case kind == reflect.Struct && layoutOf(t).isOpaque():
		return opaqueValue(t)
	case hasMethods(t):
	case kind == reflect.Chan, kind == reflect.Func, kind == reflect.Complex64, kind == reflect.Complex128:
		return "a value of type " + t.String() + ", which JSON cannot encode"
	case kind == reflect.Array && t.Len() > 0:
		return alwaysLost(t.Elem())
	case kind == reflect.Struct:
		for _, part := range layoutOf(t).parts {
			if part.isOptional() {
				continue
			}
			if lost := alwaysLost(part.Type); lost != "" {
				return inField(t, part, lost)
			}
		}
	}
	return ""
}
