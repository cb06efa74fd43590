package resultjson

import "reflect"

// This file checks the content of an interface without methods. Later callers get that as maps, slices, strings and
// numbers, so it is not compared. Instead its JSON must have all of its data.

// lostInJSON describes the first data of v that package json does not write, or returns "". v has been encoded, so it has no
// cycle.
func lostInJSON(v reflect.Value) string {
	switch kind := v.Kind(); {
	case kind == reflect.Invalid, isPlain(v.Type()):
	case kind == reflect.Interface, kind == reflect.Pointer:
		return lostInJSON(v.Elem())
	case isEncodedByMethod(v):
		if kind == reflect.Struct && hasBothMethods(v.Type()) {
			return lostInReplay(v.Type(), v, jsonOf(v))
		}
	case kind == reflect.Struct:
		return lostInJSONOfStruct(v)
	case kind == reflect.Slice, kind == reflect.Array, kind == reflect.Map:
		for _, element := range v.Seq2() {
			if lost := lostInJSON(element); lost != "" {
				return lost
			}
		}
	}
	return ""
}

func lostInJSONOfStruct(v reflect.Value) string {
	t := v.Type()
	if hasOpaqueData(v) {
		return opaqueValue(t)
	}
	for _, p := range layoutOf(t).parts {
		var lost string
		switch field := p.in(v); {
		case !p.omitted:
			lost = lostInJSON(field)
		case field.IsValid() && comparison{}.lostIn(field, reflect.Zero(p.Type)) != "":
			lost = omittedValue(p.Type)
		}
		if lost != "" {
			return inField(t, p, lost)
		}
	}
	return ""
}
