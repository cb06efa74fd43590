package sqllock

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/pawl-lock/pawl/internal/state"
)

// record is a name's row.
type record struct {
	state.Record
	rev     int64 // another number after every change; 0: there is no row
	written int64 // when, by the server's clock
}

// key is what the row is found by.
func (r *record) key() []byte { return keyOf(r.Name) }

// text is the contents as JSON that is ASCII, so that no character set of a database matters.
func (r *record) text() string {
	var out strings.Builder
	for _, r := range asJSON(r.Contents) {
		switch {
		case r < utf8.RuneSelf:
			out.WriteByte(byte(r))
		case r > 0xffff:
			r -= 0x10000
			fmt.Fprintf(&out, `\u%04x\u%04x`, 0xd800+r>>10, 0xdc00+r&0x3ff)
		default:
			fmt.Fprintf(&out, `\u%04x`, r)
		}
	}
	return out.String()
}

// read parses what text made.
func (r *record) read(text string) error {
	if err := json.Unmarshal([]byte(text), &r.Contents); err != nil {
		return fmt.Errorf("the row of a name cannot be read, somebody else has written it: "+
			"delete it while nobody uses the name: %w", err)
	}
	return nil
}
