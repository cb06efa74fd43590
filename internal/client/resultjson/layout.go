package resultjson

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// This file decides which fields of a struct belong to a result.

// layout is a struct together with the structs that it embeds, as package json sees it.
type layout struct {
	parts   []part  // the exported fields, which later callers must get
	private [][]int // the indexes of the unexported fields with data

	irregular     bool // an embedded field or a tag may keep package json from restoring the parts
	embedsEncoder bool // the struct may have inherited a marshaler, which knows nothing of its other fields
}

// part is a field that belongs to a result. Its Index starts at the outermost struct.
type part struct {
	reflect.StructField
	tagName       string
	options       []string
	behindPointer bool // of an embedded field
	omitted       bool // package json never writes it
}

var layouts sync.Map

func layoutOf(t reflect.Type) *layout { return cached(&layouts, t, newLayout) }

func newLayout(t reflect.Type) *layout {
	l := &layout{}
	l.add(t, part{}, nil)
	for i, p := range l.parts {
		if slices.ContainsFunc(l.parts, p.isHiddenBy) {
			l.parts[i].omitted = true
		}
	}
	return l
}

// isOpaque reports whether all data of the struct is in unexported fields. Those are then its value, whereas beside an
// exported field they may be a cache.
func (l *layout) isOpaque() bool {
	return len(l.private) > 0 && !slices.ContainsFunc(l.parts, func(p part) bool { return !hasNoData(p.Type) })
}

// add adds the fields of t, which is the struct of the field embedded. outer are the structs around it.
func (l *layout) add(t reflect.Type, embedded part, outer []reflect.Type) {
	outer = append(slices.Clip(outer), t)
	for field := range t.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		field.Index = slices.Concat(embedded.Index, field.Index)
		p := part{StructField: field, tagName: name, options: strings.Split(options, ","), behindPointer: embedded.behindPointer}
		target := withoutPointer(field.Type)
		if field.Anonymous && encodesItself(reflect.PointerTo(target)) {
			l.embedsEncoder = true
		}

		switch {
		case isExcluded(t, field):
		case isProtobufExtensions(t, field):
			p.omitted = true
			l.parts = append(l.parts, p)
		case !isVisible(field):
			if !hasNoData(t) && !hasNoData(field.Type) {
				l.private = append(l.private, field.Index)
			}
		case field.Anonymous && name == "" && target.Kind() == reflect.Struct:
			l.addEmbedded(p, outer)
		default:
			l.parts = append(l.parts, p)
			l.irregular = l.irregular || !field.IsExported() || strings.ContainsAny(name, "\\'\"`")
		}
	}
}

// addEmbedded adds the embedded struct p, whose fields package json writes as those of the outer one.
func (l *layout) addEmbedded(p part, outer []reflect.Type) {
	t := withoutPointer(p.Type)
	if slices.Contains(outer, t) || p.IsExported() && isOpaqueBelow(t, outer) {
		p.omitted = true
		l.parts = append(l.parts, p)
		return
	}
	if p.Type.Kind() == reflect.Pointer {
		p.behindPointer, l.irregular = true, true
	}
	l.add(t, p, outer)
}

// isOpaqueBelow reports whether t, which is embedded in outer, is opaque.
func isOpaqueBelow(t reflect.Type, outer []reflect.Type) bool {
	var l layout
	l.add(t, part{}, outer)
	return l.isOpaque()
}

func (p part) jsonName() string { return cmp.Or(p.tagName, p.Name) }

// isHiddenBy reports whether package json omits p because other has the same name. It writes the field that is embedded
// least deeply, or among those the only one with a tag.
func (p part) isHiddenBy(other part) bool {
	if p.jsonName() != other.jsonName() || slices.Equal(p.Index, other.Index) {
		return false
	}
	if len(other.Index) != len(p.Index) {
		return len(other.Index) < len(p.Index)
	}
	return other.tagName != "" || p.tagName == ""
}

// isOptional reports whether a value may lack p, or package json skips it.
func (p part) isOptional() bool { return p.behindPointer || slices.Contains(p.options, "omitzero") }

// in returns p in the struct v. The result is not valid if an embedded pointer is nil.
func (p part) in(v reflect.Value) reflect.Value {
	field, _ := v.FieldByIndexErr(p.Index)
	return field
}

// depthIn returns how many fields on the way to p exist in the struct v. The way ends at an embedded pointer that is nil.
func (p part) depthIn(v reflect.Value) int {
	for depth := range p.Index {
		if _, err := v.FieldByIndexErr(p.Index[:depth+1]); err != nil {
			return depth
		}
	}
	return len(p.Index)
}

// isExcluded reports whether the field f of t is declared to be no part of a result.
func isExcluded(t reflect.Type, f reflect.StructField) bool {
	return f.Name == "_" || f.Tag.Get("json") == "-" || isProtobufMessage(t) && isProtobufState(f.Name)
}

// isVisible reports whether package json sees a field, or the fields that it promotes.
func isVisible(f reflect.StructField) bool {
	return f.IsExported() || f.Anonymous && withoutPointer(f.Type).Kind() == reflect.Struct
}

// hasNoData reports whether t has no size, only synchronizes, or is the metadata of a request of the AWS SDK.
func hasNoData(t reflect.Type) bool {
	t = withoutPointer(t)
	return t.Size() == 0 ||
		t.PkgPath() == "sync" && slices.Contains([]string{"Mutex", "RWMutex", "Once", "WaitGroup", "Cond", "Locker"}, t.Name()) ||
		t.PkgPath() == "github.com/aws/smithy-go/middleware" && t.Name() == "Metadata"
}

func isProtobufMessage(t reflect.Type) bool {
	return implements[interface{ ProtoMessage() }](reflect.PointerTo(t))
}

// isProtobufState reports whether the generator of protocol buffers adds a field of this name for its own use.
func isProtobufState(name string) bool {
	return slices.Contains([]string{"state", "sizeCache", "unknownFields", "weakFields"}, name) || strings.HasPrefix(name, "XXX_")
}

// isProtobufExtensions reports whether f has the extensions of the message t. They are data, although f is unexported.
func isProtobufExtensions(t reflect.Type, f reflect.StructField) bool {
	return f.Name == "extensionFields" && isProtobufMessage(t)
}

func withoutPointer(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func fieldName(t reflect.Type, f reflect.StructField) string { return t.String() + "." + f.Name }
