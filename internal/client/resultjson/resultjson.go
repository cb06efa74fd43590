// Package resultjson encodes and decodes the result of a Once as JSON, and finds the types that lose data that way.
package resultjson

import (
	"cmp"
	"encoding/json"
	"fmt"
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

// checked has the result of Check for each type.
var checked sync.Map

// Check returns an error if T has data of which its JSON keeps nothing.
func Check[T any]() error {
	t := reflect.TypeFor[T]()
	result, known := checked.Load(t)
	if !known {
		p := position{t: t}
		if isBetterByPointer(t) {
			p.access = addressedHere
		}
		if f := fieldsAt(p); f.lost != "" && !f.anyKept {
			result = fmt.Errorf("JSON keeps nothing of the result type %s, since its fields, such as %s, are unexported: "+
				"export them, give the type JSON methods, or return struct{} if later callers need no result", t, f.lost)
		}
		checked.Store(t, result)
	}
	err, _ := result.(error)
	return err
}

// Short is the JSON that is stored in place of a result that is too large for the backend. Later callers get it as the
// result. The type is internal, so only pawl's own results can have a short form.
type Short []byte

// Shortener is a result that has a [Short] form.
type Shortener interface{ Short() Short }

// isBetterByPointer reports whether t is encoded through a pointer. Package json calls a marshaler with a pointer receiver,
// such as that of big.Int, only for a value that it can address. So a type that would lose data is encoded through a
// pointer if that loses none. Any other type is encoded as a value, which is how its results are stored.
func isBetterByPointer(t reflect.Type) bool {
	return fieldsAt(position{t: t}).lost != "" && fieldsAt(position{t: t, access: addressedHere}).lost == ""
}

// examine adds t to addressed.
func examine(t reflect.Type, warn func(msg string, args ...any)) (byPointer bool) {
	lost := fieldsAt(position{t: t}).lost
	byPointer = isBetterByPointer(t)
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

// fields says what the JSON of a type has. It cannot tell what an interface will hold, and counts that as kept.
type fields struct {
	lost    string // the first field that the JSON lacks, as "type.field", or ""
	anyKept bool

	visited map[position]bool // so that a recursive type ends
}

func fieldsAt(p position) *fields {
	f := &fields{visited: map[position]bool{}}
	f.walk(p)
	return f
}

func (f *fields) walk(p position) {
	if f.visited[p] || hasNoData(p.t) {
		return
	}
	f.visited[p] = true
	switch kind := p.t.Kind(); {
	case p.marshalsItself():
		f.anyKept = true
	case kind == reflect.Pointer, kind == reflect.Slice:
		f.walk(position{t: p.t.Elem(), access: addressable})
	case kind == reflect.Array:
		f.walk(position{t: p.t.Elem(), access: p.access})
	case kind == reflect.Map:
		f.anyKept = true // its keys
		f.walk(position{t: p.t.Elem()})
	case kind == reflect.Struct:
		f.walkStruct(p)
	default:
		f.anyKept = true
	}
}

func (f *fields) walkStruct(p position) {
	for field := range p.t.Fields() {
		switch {
		case field.Name == "_", field.Tag.Get("json") == "-", hasNoData(field.Type), isProtobufState(p.t, field):
		case isVisible(field):
			f.walk(position{t: field.Type, access: p.access})
		default:
			f.lost = cmp.Or(f.lost, p.t.String()+"."+field.Name)
		}
	}
}

// isVisible reports whether package json sees a field, or the fields that it promotes.
func isVisible(f reflect.StructField) bool {
	return f.IsExported() || f.Anonymous && withoutPointer(f.Type).Kind() == reflect.Struct
}

func (p position) marshalsItself() bool {
	pointer := reflect.PointerTo(p.t)
	return encodesItself(p.t) || encodesItself(pointer) && (p.access == addressable || p.access == addressedHere && decodesItself(pointer))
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
		implements[interface{ ProtoMessage() }](reflect.PointerTo(t))
}

func withoutPointer(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}
