package resultjson

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"unicode/utf8"
)

// This file keeps the bytes of a string that are not UTF-8, which package json replaces with U+FFFD. The byte 0xe9 is stored
// as \udce9, a surrogate without its other half. No text has that, and package json itself reads it as U+FFFD.

// hasReplacedBytes reports whether package json may have replaced a byte in text.
func hasReplacedBytes(text []byte) bool {
	return bytes.Contains(text, []byte("\ufffd"))
}

// encodeWithBytes is json.Marshal, except that it escapes those bytes.
func encodeWithBytes(v any) ([]byte, error) { return jsonv2.Marshal(v, escapeBytes) }

// To sort the keys of a map, package json would decode them again, and replace the bytes after all.
var escapeBytes = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.Deterministic(false),
	jsonv2.WithMarshalers(jsonv2.MarshalToFunc(encodeString)))

// encodeString encodes a string that is not UTF-8, and leaves all else to package json.
func encodeString(encoder *jsontext.Encoder, pointer any) error {
	v := reflect.ValueOf(pointer).Elem()
	if !isOrdinaryString(v, encoder.Options()) || utf8.ValidString(v.String()) {
		return errors.ErrUnsupported
	}
	text := []byte{'"'}
	for s := v.String(); s != ""; {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && size == 1:
			text = fmt.Appendf(text, `\udc%02x`, s[0])
		case r < ' ', r == '"', r == '\\':
			text = fmt.Appendf(text, `\u%04x`, r)
		default:
			text = append(text, s[:size]...)
		}
		s = s[size:]
	}
	return encoder.WriteValue(append(text, '"'))
}

// isOrdinaryString reports whether v is a string without JSON methods, and without the tag option "string".
func isOrdinaryString(v reflect.Value, options jsonv2.Options) bool {
	quoted, _ := jsonv2.GetOption(options, jsonv2.StringifyNumbers)
	return v.Kind() == reflect.String && !hasMethods(v.Type()) && !quoted
}

// escapePattern matches an escaped byte, whose digits are its group. It also matches what only looks like one: the rest of
// an escaped backslash, and a surrogate pair.
var escapePattern = regexp.MustCompile(`\\\\|\\u[dD][89abAB]..\\u....|\\udc([89a-f].)`)

func hasEscapedBytes(text []byte) bool {
	return bytes.Contains(text, []byte(`\udc`)) && len(escapedBytes(text)) > 0
}

// escapedBytes returns the offsets of the escaped bytes in text.
func escapedBytes(text []byte) (offsets []int) {
	for _, match := range escapePattern.FindAllSubmatchIndex(text, -1) {
		if match[2] >= 0 {
			offsets = append(offsets, match[0])
		}
	}
	return offsets
}

// decodeString decodes a string, and leaves all else to package json.
func decodeString(decoder *jsontext.Decoder, pointer any) error {
	v := reflect.ValueOf(pointer).Elem()
	if decoder.PeekKind() != jsontext.KindString || !isOrdinaryString(v, decoder.Options()) {
		return errors.ErrUnsupported
	}
	text, err := decoder.ReadValue()
	if err != nil {
		return err
	}
	v.SetString(unquote(text[1 : len(text)-1]))
	return nil
}

// unquote returns the string whose JSON has text between its quotes. The decoder has checked the syntax.
func unquote(text []byte) string {
	const prefix, size = len(`\udc`), len(`\udce9`)
	var s []byte
	start := 0
	for _, offset := range escapedBytes(text) {
		s, _ = jsontext.AppendUnquote(s, `"`+string(text[start:offset])+`"`)
		b, _ := strconv.ParseUint(string(text[offset+prefix:offset+size]), 16, 8)
		s = append(s, byte(b))
		start = offset + size
	}
	s, _ = jsontext.AppendUnquote(s, `"`+string(text[start:])+`"`)
	return string(s)
}
