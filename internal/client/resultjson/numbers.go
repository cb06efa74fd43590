package resultjson

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// Unmarshal is json.Unmarshal, except for an integer in an interface whose digits a float64 would change. That becomes
// an int64, a uint64 or a json.Number, whichever is the first to hold it.
func Unmarshal(text []byte, v any) error {
	if !hasLongNumber(text) || !json.Valid(text) {
		return json.Unmarshal(text, v)
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err := decoder.Decode(v)
	convertNumbers(reflect.ValueOf(v))
	return err
}

// hasLongNumber reports whether text has more digits in a row than every float64 keeps.
func hasLongNumber(text []byte) bool {
	const exactDigits = 15
	digits := 0
	for _, c := range text {
		digits++
		if c < '0' || c > '9' {
			digits = 0
		}
		if digits > exactDigits {
			return true
		}
	}
	return false
}

// convertNumbers replaces each json.Number that the decoder has put into an interface below v. It leaves a value that
// its own method has filled, which may have set it to shared data.
func convertNumbers(v reflect.Value) {
	if !v.IsValid() || decodesItself(reflect.PointerTo(v.Type())) {
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if n, ok := v.Interface().(json.Number); ok {
			v.Set(reflect.ValueOf(numberOf(n)))
		} else {
			convertNumbers(v.Elem())
		}
	case reflect.Pointer:
		convertNumbers(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			convertNumbers(v.Index(i))
		}
	case reflect.Map:
		for entry := v.MapRange(); entry.Next(); {
			element := reflect.New(v.Type().Elem()).Elem()
			element.SetIterValue(entry)
			convertNumbers(element)
			v.SetMapIndex(entry.Key(), element)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if isVisible(field) {
				convertNumbers(value)
			}
		}
	}
}

func numberOf(n json.Number) any {
	text := n.String()
	f, err := n.Float64()
	if err == nil && (strings.ContainsAny(text, ".eE") || strconv.FormatFloat(f, 'f', -1, 64) == text) {
		return f
	}
	if i, err := n.Int64(); err == nil {
		return i
	}
	if u, err := strconv.ParseUint(text, 10, 64); err == nil {
		return u
	}
	return n
}
