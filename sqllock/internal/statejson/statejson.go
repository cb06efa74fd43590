// Package statejson writes and reads the column state of sqllock's rows: the holds, the queue and the reservation of a name,
// as JSON. It also returns the parts of that text which statements compare or put together.
//
// The encoding is a stored format, which other versions of pawl read.
package statejson

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// Encode returns the column state: JSON in ASCII, so that the database's character set does not matter.
func Encode(c state.Contents) string {
	if len(c.Holds) == 0 && len(c.Queue) == 0 {
		return "{}"
	}
	return toASCII(Marshal(c))
}

// EncodeHead returns the beginning of the column state, up to the first hold's token. It is much cheaper than [Encode].
func EncodeHead(kind driver.Kind, id string) []byte {
	out := make([]byte, 0, len(id)+80) // There is room for two tokens more.
	out = append(out, `{"holds":[{"kind":`...)
	out = strconv.AppendInt(out, int64(kind), 10)
	out = append(out, `,"id":`...)
	if strings.ContainsFunc(id, mayBeEscaped) {
		out = append(out, toASCII(Marshal(id))...)
	} else {
		out = append(append(append(out, '"'), id...), '"')
	}
	return append(out, `,"token":`...)
}

// EncodeWaiter returns an element of the queue, as [Encode] writes it.
func EncodeWaiter(w state.Waiter) string { return toASCII(Marshal(w)) }

// IDField returns the field of the column state that has the ID of a hold or a waiter. No string in the JSON can contain
// it, because its quotes would be escaped.
func IDField(id string) string { return `"id":` + toASCII(Marshal(id)) }

func mayBeEscaped(r rune) bool {
	return r < ' ' || r > '~' || r == '"' || r == '\\' || r == '<' || r == '>' || r == '&'
}

// toASCII escapes the other characters of a JSON text.
func toASCII(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return text
	}
	var out strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		if unit < utf8.RuneSelf {
			out.WriteByte(byte(unit))
		} else {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	return out.String()
}

// Marshal returns the JSON of a value that consists of strings, numbers and bytes, which cannot fail.
func Marshal(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

// Decode parses the column state into c.
func Decode(text string, c *state.Contents) error {
	if contents, ok := parseUsual(text); ok {
		*c = contents
		return nil
	}
	return json.Unmarshal([]byte(text), c)
}

// ReservationStart is the beginning of a column state that has a reservation.
const ReservationStart = `{"reservation":`

// ReservationIn returns the end of the reservation in the column state, in microseconds on the server's clock, or 0. Any other
// value of that field is ignored.
func ReservationIn(text string) int64 {
	var end int64
	p := parser{rest: text}
	if p.skip("{") {
		parseNumber(&p, "reservation", &end)
	}
	return end
}

// WithReservation adds a reservation to a column state that has none, unless end is 0.
func WithReservation(text string, end int64) string {
	if end == 0 {
		return text
	}
	rest := strings.TrimPrefix(text, "{")
	if rest != "}" {
		rest = "," + rest
	}
	return ReservationStart + strconv.FormatInt(end, 10) + rest
}
