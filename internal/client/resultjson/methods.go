package resultjson

import (
	"encoding"
	"encoding/json"
	"reflect"
)

// These functions know the methods that package json calls. They find those of encoding/json/v2 by name, since a build
// with GOEXPERIMENT=nojsonv2 cannot import that package.

func encodesItself(t reflect.Type) bool {
	_, streams := t.MethodByName("MarshalJSONTo")
	return streams || implements[json.Marshaler](t) || implements[encoding.TextMarshaler](t) || implements[encoding.TextAppender](t)
}

func decodesItself(pointer reflect.Type) bool {
	_, streams := pointer.MethodByName("UnmarshalJSONFrom")
	return streams || implements[json.Unmarshaler](pointer) || implements[encoding.TextUnmarshaler](pointer)
}

func implements[Interface any](t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[Interface]())
}
