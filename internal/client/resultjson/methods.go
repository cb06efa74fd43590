package resultjson

import (
	"encoding"
	"encoding/json/v2"
	"reflect"
)

// These functions know the methods that package json calls, which include those of encoding/json/v2.

func encodesItself(t reflect.Type) bool {
	return implements[json.MarshalerTo](t) || implements[json.Marshaler](t) ||
		implements[encoding.TextMarshaler](t) || implements[encoding.TextAppender](t)
}

func decodesItself(pointer reflect.Type) bool {
	return implements[json.UnmarshalerFrom](pointer) || implements[json.Unmarshaler](pointer) ||
		implements[encoding.TextUnmarshaler](pointer)
}

func implements[Interface any](t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[Interface]())
}

// hasMethods reports whether package json may call a method of t in either direction.
func hasMethods(t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return encodesItself(pointer) || decodesItself(pointer)
}

// hasBothMethods reports whether t defines its own JSON.
func hasBothMethods(t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return encodesItself(pointer) && decodesItself(pointer)
}

// isEncodedByMethod reports whether package json calls a method to encode v, which is neither a pointer nor an interface.
func isEncodedByMethod(v reflect.Value) bool {
	return encodesItself(v.Type()) || v.CanAddr() && encodesItself(reflect.PointerTo(v.Type()))
}
