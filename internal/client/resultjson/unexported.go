package resultjson

import "reflect"

// This file finds the unexported fields that the JSON of a type lacks, at any depth.

// isBetterByPointer reports whether t is encoded through a pointer. Package json calls a marshaler with a pointer receiver,
// such as that of big.Int, only for a value that it can address. So a type is encoded through a pointer if that loses fewer
// fields. Any other type is encoded as a value, which is how its results are stored.
func isBetterByPointer(t reflect.Type) bool {
	return len(fieldsAt(position{t: t, access: addressedHere}).lost) < len(fieldsAt(position{t: t}).lost)
}

// rootOf returns the position of a result of type t.
func rootOf(t reflect.Type) position {
	if isBetterByPointer(t) {
		return position{t: t, access: addressedHere}
	}
	return position{t: t}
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
	lost    []string // the fields that the JSON lacks, as "type.field"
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
		case isExcluded(p.t, field), hasNoData(field.Type), isProtobufExtensions(p.t, field):
		case isVisible(field):
			f.walk(position{t: field.Type, access: p.access})
		default:
			f.lost = append(f.lost, fieldName(p.t, field))
		}
	}
}

func (p position) marshalsItself() bool {
	pointer := reflect.PointerTo(p.t)
	return encodesItself(p.t) || encodesItself(pointer) && (p.access == addressable || p.access == addressedHere && decodesItself(pointer))
}
