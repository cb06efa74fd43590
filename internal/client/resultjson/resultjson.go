// Package resultjson encodes and decodes the result of a Once as JSON, so that later callers get that result, or the first
// caller gets an error. The comment of pawl.Once has the rules.
//
// [Check] refuses a type before the work. [Marshal] refuses a value afterwards: unless its type is plain, it decodes the
// JSON as a later caller would, and compares the two values.
package resultjson

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"sync"
)

// Marshal returns the JSON of v, or an error if [Unmarshal] would not restore v from it. If the type of v has an unexported
// field, the first call for that type in the process calls warn, which has the signature of slog.Warn.
func Marshal[T any](v T, warn func(msg string, args ...any)) ([]byte, error) {
	return marshal(reflect.TypeFor[T](), v, warn)
}

// marshal is Marshal for a result v that later callers decode as a t.
func marshal(t reflect.Type, v any, warn func(msg string, args ...any)) (text []byte, err error) {
	defer func() {
		if recover() != nil { // The work is done, so it has to be recorded. The panic's value may contain the result.
			text, err = nil, fmt.Errorf("a JSON method in %s panics, as that of an embedded nil pointer does: "+
				"give that field a name, or fix the method", t)
		}
	}()

	result := reflect.ValueOf(v)
	if v != nil && isAddressed(result.Type(), warn) {
		result = addressOf(result).Elem()
		v = result.Addr().Interface()
	}
	text, err = json.Marshal(v)
	switch {
	case err != nil:
		return nil, err
	case hasReplacedBytes(text):
		text, err = encodeWithBytes(v)
	case isPlain(t):
		return text, nil
	}
	if err != nil {
		return nil, err
	}

	if t.Kind() == reflect.Interface {
		result = reflect.ValueOf(&v).Elem()
	}
	if lost := lostInReplay(t, result, text); lost != "" {
		return nil, errors.New("later callers would not get " + lost + advice)
	}
	return text, nil
}

// advice ends each error about data that JSON does not keep.
const advice = `. Return the data in exported fields of concrete types, give its type MarshalJSON and UnmarshalJSON methods, ` +
	`or tag the field json:"-" if later callers do not need it. For a protobuf message, return the bytes of proto.Marshal`

// Unmarshal is json.Unmarshal, except that it keeps the value of a number in an interface, and the bytes of a string
// that are not UTF-8.
func Unmarshal(text []byte, v any) error {
	switch {
	case hasEscapedBytes(text):
		return jsonv2.Unmarshal(text, v, keepDigitsAndBytes)
	case hasLongNumber(text):
		return jsonv2.Unmarshal(text, v, keepDigits)
	}
	return json.Unmarshal(text, v)
}

var (
	keepDigits         = decodeWith(jsonv2.UnmarshalFromFunc(decodeNumber))
	keepDigitsAndBytes = decodeWith(jsonv2.UnmarshalFromFunc(decodeNumber), jsonv2.UnmarshalFromFunc(decodeString))
)

func decodeWith(functions ...*jsonv2.Unmarshalers) jsonv2.Options {
	return jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.WithUnmarshalers(jsonv2.JoinUnmarshalers(functions...)))
}

// Short is the JSON that is stored in place of a result that is too large for the backend. Later callers get it as the
// result. The type is internal, so only pawl's own results can have a short form.
type Short []byte

// Shortener is a result that has a [Short] form.
type Shortener interface{ Short() Short }

// addressed has the result of isAddressed for each type.
var addressed sync.Map

// isAddressed reports whether a result of type t is encoded through a pointer. The first call for t warns of an unexported
// field.
func isAddressed(t reflect.Type, warn func(msg string, args ...any)) bool {
	if byPointer, known := addressed.Load(t); known {
		return byPointer.(bool)
	}
	root := rootOf(t)
	byPointer := root.access == addressedHere
	_, known := addressed.LoadOrStore(t, byPointer)
	if lost := fieldsAt(root).lost; len(lost) > 0 && !known {
		warn("pawl: the result of a Once has an unexported field, which later callers get empty: "+
			`export it, give the type JSON methods, or tag the field json:"-"`, "type", t.String(), "field", lost[0])
	}
	return byPointer
}

// addressOf returns a pointer to v or, if it has no address, to a copy.
func addressOf(v reflect.Value) reflect.Value {
	if v.CanAddr() {
		return v.Addr()
	}
	pointer := reflect.New(v.Type())
	pointer.Elem().Set(v)
	return pointer
}

// cached returns compute(t), which it keeps in cache.
func cached[V any](cache *sync.Map, t reflect.Type, compute func(reflect.Type) V) V {
	value, known := cache.Load(t)
	if !known {
		value = compute(t)
		cache.Store(t, value)
	}
	v, _ := value.(V) // A nil error is no V.
	return v
}
