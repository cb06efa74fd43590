// Package resultjson encodes the result of a Once as JSON, and warns about types that lose data that way.
package resultjson

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"sync"
)

// addressed has an entry for each type that Marshal has examined. It is true if the type is encoded through a pointer.
var addressed sync.Map

// Marshal returns the JSON of v. If the type of v has a field that the JSON lacks, the first call for that type in the
// process calls warn, which has the signature of slog.Warn.
func Marshal(v any, warn func(msg string, args ...any)) ([]byte, error) {
	t := reflect.TypeOf(v)
	if t == nil {
		return json.Marshal(v)
	}
	byPointer, known := addressed.Load(t)
	if !known {
		byPointer = examine(t, warn)
	}
	if byPointer.(bool) {
		p := reflect.New(t)
		p.Elem().Set(reflect.ValueOf(v))
		v = p.Interface()
	}
	return json.Marshal(v)
}

// Short is the JSON that is stored in place of a result that is too large for the backend. Later callers get it as the
// result. The type is internal, so only pawl's own results can have a short form.
type Short []byte

// Shortener is a result that has a [Short] form.
type Shortener interface{ Short() Short }

// examine adds t to addressed. Package json calls a marshaler with a pointer receiver, such as that of big.Int, only for
// a value that it can address. So a type that would lose data is encoded through a pointer if that loses none. Any other
// type is encoded as a value, which is how its results are stored.
func examine(t reflect.Type, warn func(msg string, args ...any)) (byPointer bool) {
	lost := walker{}.lostField(position{t: t})
	byPointer = lost != "" && walker{}.lostField(position{t: t, access: addressedHere}) == ""
	_, known := addressed.LoadOrStore(t, byPointer)
	if lost != "" && !byPointer && !known {
		warn("pawl: the result of a Once has an unexported field, which later callers get empty: "+
			`export it, give the type JSON methods, or tag the field json:"-"`, "type", t.String(), "field", lost)
	}
	return byPointer
}

// position is a type, and how package json reaches its value there.
type position struct {
	t      reflect.Type
	access access
}

type access uint8

const (
	byValue       access = iota
	addressable          // behind a pointer or in a slice
	addressedHere        // only if Marshal passes a pointer
)

// walker has the positions that were visited, so that a recursive type ends.
type walker map[position]bool

// lostField returns the first field at p that its JSON lacks, as "type.field", or "". It cannot tell what an interface
// will hold.
func (w walker) lostField(p position) string {
	if w[p] || p.marshalsItself() || hasNoData(p.t) {
		return ""
	}
	w[p] = true
	switch p.t.Kind() {
	case reflect.Pointer, reflect.Slice:
		return w.lostField(position{t: p.t.Elem(), access: addressable})
	case reflect.Array:
		return w.lostField(position{t: p.t.Elem(), access: p.access})
	case reflect.Map:
		return w.lostField(position{t: p.t.Elem()})
	case reflect.Struct:
		return w.lostInStruct(p)
	}
	return ""
}

func (w walker) lostInStruct(p position) string {
	for i := range p.t.NumField() {
		f := p.t.Field(i)
		switch {
		case f.Name == "_", f.Tag.Get("json") == "-", hasNoData(f.Type), isProtobufState(p.t, f):
		case f.IsExported(), f.Anonymous && withoutPointer(f.Type).Kind() == reflect.Struct: // its fields are promoted
			if lost := w.lostField(position{t: f.Type, access: p.access}); lost != "" {
				return lost
			}
		default:
			return p.t.String() + "." + f.Name
		}
	}
	return ""
}

func (p position) marshalsItself() bool {
	marshals := func(t reflect.Type) bool {
		return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
	}
	pointer := reflect.PointerTo(p.t)
	unmarshals := pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) ||
		pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
	return marshals(p.t) || marshals(pointer) && (p.access == addressable || p.access == addressedHere && unmarshals)
}

// hasNoData reports whether t has no size, or only synchronizes.
func hasNoData(t reflect.Type) bool {
	t = withoutPointer(t)
	return t.Size() == 0 ||
		t.PkgPath() == "sync" && slices.Contains([]string{"Mutex", "RWMutex", "Once", "WaitGroup", "Cond", "Locker"}, t.Name())
}

// isProtobufState reports whether f is one that the generator of protocol buffers adds to the message t.
func isProtobufState(t reflect.Type, f reflect.StructField) bool {
	return slices.Contains([]string{"state", "sizeCache", "unknownFields", "extensionFields", "weakFields"}, f.Name) &&
		reflect.PointerTo(t).Implements(reflect.TypeFor[interface{ ProtoMessage() }]())
}

func withoutPointer(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}
