package resultjson

import (
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"math/big"
	"reflect"
	"strconv"
)

// This file decodes a number in an interface without changing its value.

// hasLongNumber reports whether text has a number with more digits than every float64 keeps.
func hasLongNumber(text []byte) bool {
	const exactDigits = 15
	digits := 0
	for _, c := range text {
		switch {
		case '0' <= c && c <= '9':
			digits++
		case c != '.':
			digits = 0
		}
		if digits > exactDigits {
			return true
		}
	}
	return false
}

// decodeNumber decodes a number into a nil interface without methods, and leaves all else to package json. It is called
// for every type, since a function for *any would miss a named interface.
func decodeNumber(decoder *jsontext.Decoder, pointer any) error {
	v := reflect.ValueOf(pointer).Elem()
	if decoder.PeekKind() != jsontext.KindNumber || v.Kind() != reflect.Interface || v.Type().NumMethod() > 0 || !v.IsNil() {
		return errors.ErrUnsupported
	}
	text, err := decoder.ReadValue()
	if err == nil {
		v.Set(reflect.ValueOf(numberOf(json.Number(text))))
	}
	return err
}

// numberOf returns n as the first of float64, int64, uint64 and json.Number that is printed with the same value.
func numberOf(n json.Number) any {
	text := n.String()
	f, err := n.Float64()
	if err == nil && isSameNumber(text, strconv.FormatFloat(f, 'g', -1, 64)) {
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

func isSameNumber(a, b string) bool {
	x, _ := new(big.Rat).SetString(a)
	y, _ := new(big.Rat).SetString(b)
	return x != nil && y != nil && x.Cmp(y) == 0
}
