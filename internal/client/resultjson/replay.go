package resultjson

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// This file compares a result with its replay, the value that a later caller decodes. Each function whose name begins with
// "lost" describes the first data that the replay lacks, or returns "". A description names types and fields, never a value.

// lostInReplay decodes text, the JSON of result, as a t.
func lostInReplay(t reflect.Type, result reflect.Value, text []byte) string {
	replay := reflect.New(t)
	err := Unmarshal(text, replay.Interface())
	lost := comparison{}.lostIn(result, replay.Elem())
	if lost == "" && err != nil { // The error may quote the result.
		return "a value of type " + t.String() + ", which cannot be decoded from its JSON"
	}
	return lost
}

// comparison remembers the references that it has followed. JSON has no cycle, but a method may omit one that another
// restores.
type comparison map[references]bool

type references struct {
	typ            reflect.Type
	result, replay uintptr
}

// follow notes two values that are about to be compared, and reports whether they are new.
func (c comparison) follow(result, replay reflect.Value) bool {
	if kind := result.Kind(); kind != reflect.Pointer && kind != reflect.Slice && kind != reflect.Map {
		return true
	}
	r := references{result.Type(), result.Pointer(), replay.Pointer()}
	isNew := !c[r]
	c[r] = true
	return isNew
}

func (c comparison) lostIn(result, replay reflect.Value) string {
	t := result.Type()
	switch kind := t.Kind(); {
	case !c.follow(result, replay):
		return ""
	case kind == reflect.Interface:
		return c.lostInInterface(result, replay)
	case kind == reflect.Pointer:
		return c.lostInPointer(result, replay)
	case hasBothMethods(t):
		return lostByMethods(result, replay)
	case isEncodedByMethod(result) && !isSameByJSON(result, replay):
		return "a value of type " + t.String() + ", which has a method to encode it, but none to decode it"
	case kind == reflect.Struct:
		return c.lostInStruct(result, replay)
	case kind == reflect.Slice, kind == reflect.Array:
		return c.lostInList(result, replay)
	case kind == reflect.Map:
		return c.lostInMap(result, replay)
	case kind == reflect.Func:
		return changedUnless(result.IsNil(), t)
	}
	return changedUnless(result.Equal(replay), t)
}

// lostInPointer lets a pointer come back as nil if its JSON is null. Its target must be what null is decoded to, since a
// method may write null for a value that has data.
func (c comparison) lostInPointer(result, replay reflect.Value) string {
	t := result.Type()
	if result.IsNil() {
		return changedUnless(replay.IsNil(), t)
	}
	if replay.IsNil() {
		replay = reflect.New(t.Elem())
		if !isNull(result) || Unmarshal([]byte("null"), replay.Interface()) != nil {
			return changed(t)
		}
	}
	return c.lostIn(result.Elem(), replay.Elem())
}

func (c comparison) lostInInterface(result, replay reflect.Value) string {
	switch {
	case result.IsNil():
		return changedUnless(replay.IsNil(), replay.Type())
	case !replay.IsNil() && result.Elem().Type() == replay.Elem().Type():
		return c.lostIn(result.Elem(), replay.Elem())
	case replay.Type().NumMethod() > 0:
		return "a value of type " + replay.Type().String() + ", an interface whose concrete type JSON does not record"
	case !isSameByJSON(result, replay):
		return changed(result.Elem().Type())
	}
	return lostInJSON(result)
}

// lostByMethods compares the values of a type that defines its own JSON. That may round or normalize, as it does for a date
// or a decimal, but it must not drop an exported field.
func lostByMethods(result, replay reflect.Value) string {
	t := result.Type()
	if !isSameByJSON(result, replay) {
		return "a value of type " + t.String() + ", whose JSON methods do not restore it"
	}
	if t.Kind() != reflect.Struct {
		return ""
	}

	l := layoutOf(t)
	if !l.embedsEncoder && isNull(result) { // A nullable value that is not valid may have any content.
		return ""
	}
	for _, p := range l.parts {
		if !isEmpty(p.in(result)) && isEmpty(p.in(replay)) {
			return fieldName(t, p.StructField) + ", which the JSON methods of that type, or of one that it embeds, omit"
		}
	}
	return ""
}

func (c comparison) lostInStruct(result, replay reflect.Value) string {
	t := result.Type()
	if hasOpaqueData(result) {
		return opaqueValue(t)
	}
	for _, p := range layoutOf(t).parts {
		a, b := p.in(result), p.in(replay)
		var lost string
		switch {
		case p.depthIn(result) != p.depthIn(replay):
			lost = "a field of an embedded pointer, which comes back as nil if JSON has none of its fields"
		case !a.IsValid():
		case !p.omitted:
			lost = c.lostIn(a, b)
		case c.lostIn(a, b) != "":
			lost = omittedValue(p.Type)
		}
		if lost != "" {
			return inField(t, p, lost)
		}
	}
	return ""
}

func (c comparison) lostInList(result, replay reflect.Value) string {
	if result.Len() != replay.Len() {
		return changed(result.Type())
	}
	for i := range result.Len() {
		if lost := c.lostIn(result.Index(i), replay.Index(i)); lost != "" {
			return lost
		}
	}
	return ""
}

func (c comparison) lostInMap(result, replay reflect.Value) string {
	if result.Len() != replay.Len() {
		return changed(result.Type())
	}
	var byJSON map[string]reflect.Value // for keys that == tells apart although they are the same, such as times
	for key, value := range result.Seq2() {
		other := replay.MapIndex(key)
		if !other.IsValid() && hasBothMethods(withoutPointer(key.Type())) {
			if byJSON == nil {
				byJSON = valuesByJSON(replay)
			}
			other = byJSON[string(jsonOf(key))]
		}
		if !other.IsValid() {
			return "the keys of a " + result.Type().String() + ", which JSON changes"
		}
		if lost := c.lostIn(value, other); lost != "" {
			return lost
		}
	}
	return ""
}

// valuesByJSON returns the values of the map m by the JSON of their keys.
func valuesByJSON(m reflect.Value) map[string]reflect.Value {
	values := map[string]reflect.Value{}
	for key, value := range m.Seq2() {
		values[string(jsonOf(key))] = value
	}
	return values
}

// isSameByJSON reports whether a and b have the same JSON, apart from the order of names, the notation of numbers, and
// members that are null in one and absent from the other. A type whose JSON varies, as that of a set may, is compared deeply.
func isSameByJSON(a, b reflect.Value) bool {
	textA, textB := jsonOf(a), jsonOf(b)
	if textA == nil || textB == nil {
		return false
	}
	if bytes.Equal(textA, textB) {
		return true
	}
	var x, y any
	decoded := Unmarshal(textA, &x) == nil && Unmarshal(textB, &y) == nil
	return decoded && reflect.DeepEqual(withoutNulls(x), withoutNulls(y)) || reflect.DeepEqual(a.Interface(), b.Interface())
}

// withoutNulls deletes the null members of all objects in the decoded JSON v, and returns v.
func withoutNulls(v any) any {
	switch v := v.(type) {
	case map[string]any:
		maps.DeleteFunc(v, func(_ string, member any) bool { return withoutNulls(member) == nil })
	case []any:
		for _, element := range v {
			withoutNulls(element)
		}
	}
	return v
}

// isNull reports whether package json writes v as null.
func isNull(v reflect.Value) bool { return v.CanInterface() && string(jsonOf(v)) == "null" }

// jsonOf returns the JSON of v, or nil if it has none.
func jsonOf(v reflect.Value) []byte {
	text, err := encodeWithBytes(addressOf(v).Interface())
	if err != nil {
		return nil
	}
	return text
}

// hasOpaqueData reports whether the struct v is opaque, and not empty.
func hasOpaqueData(v reflect.Value) bool {
	l := layoutOf(v.Type())
	return l.isOpaque() && slices.ContainsFunc(l.private, func(index []int) bool {
		field, _ := v.FieldByIndexErr(index)
		return !isEmpty(field)
	})
}

// isEmpty reports whether v is absent or zero. A slice or a map without elements counts as nil, and so does a pointer to a
// zero value that is written as null.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Invalid:
		return true
	case reflect.Slice, reflect.Map:
		return v.Len() == 0
	case reflect.Pointer:
		return v.IsNil() || v.Elem().IsZero() && isNull(v)
	case reflect.Struct:
		for _, field := range v.Fields() {
			if !isEmpty(field) {
				return false
			}
		}
		return true
	}
	return v.IsZero()
}

func changed(t reflect.Type) string { return "a value of type " + t.String() + ", which JSON changes" }

func changedUnless(same bool, t reflect.Type) string {
	if same {
		return ""
	}
	return changed(t)
}

func opaqueValue(t reflect.Type) string {
	return "a value of type " + t.String() + ", which has only unexported fields, and no JSON methods that restore them"
}

func omittedValue(t reflect.Type) string {
	return "a value of type " + t.String() + ", which JSON omits, as it does if two fields have one name"
}

// inField adds the field p of t to a description, unless that names a field already.
func inField(t reflect.Type, p part, lost string) string {
	if !strings.HasPrefix(lost, "a ") {
		return lost
	}
	return fieldName(t, p.StructField) + ", " + lost
}
