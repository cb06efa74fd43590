package tables

import (
	"cmp"
	"database/sql"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// holderPattern matches what pawl writes into the holder column: the ID of the hold, its token, and a label for people.
//
//	1f0c2b9e-7c1d-4f6a-9a57-0d2f8d3c1b11:7#1764531000000000 orders@web-3
//
// A minimum hold has "kept/" before the ID, so that nobody renews or releases it. Any other text belongs to another
// program, and serves as the ID of its hold.
var holderPattern = sync.OnceValue(func() *regexp.Regexp { // Most programs that link this package never need it.
	const id = `[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}:[0-9]{1,19}`
	return regexp.MustCompile(`^((?:kept/)?` + id + `)(?:#([0-9]{1,19}))?(?: (.*))?$`)
})

const kept = "kept/"

// idPattern matches a text that begins with the ID of a hold, in a LIKE.
const idPattern = "________-____-____-____-____________:%"

func isID(s string) bool {
	id, _, _, own := parse(s)
	return own && id == s && !strings.HasPrefix(id, kept)
}

func parse(by string) (id string, token int64, who driver.Holder, own bool) {
	m := holderPattern().FindStringSubmatch(by)
	if m == nil {
		return by, 0, driver.Holder{Label: by}, false
	}
	token, _ = strconv.ParseInt(m[2], 10, 64)
	return m[1], token, driver.Holder{Label: m[3]}, true
}

// compose returns the holder column of a hold, in at most n characters of ASCII.
func compose(id string, token int64, who driver.Holder, n int) (string, error) {
	s := id
	if token != 0 {
		s += "#" + strconv.FormatInt(token, 10)
	}
	if need := len(kept) + len(s); n < need {
		return "", fmt.Errorf("the column of the holder takes %d characters, and %d are needed", n, need)
	}
	label := strings.TrimSpace(strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, cmp.Or(who.Label, who.Host)))
	if room := n - len(kept) - len(s) - 1; label != "" && room > 0 {
		s += " " + strings.TrimSpace(label[:min(len(label), room)])
	}
	return s, nil
}

// row is one row as read.
type row struct {
	key, by   string
	until, at int64 // microseconds of the wall clock that the table's users have agreed on
}

func (l *row) heldAt(now int64) bool { return l != nil && l.until > now }

// is reports whether the row belongs to h.
func (l *row) is(h driver.Hold) bool {
	id, token, _, _ := parse(l.by)
	return id == h.ID && (h.Token == 0 || h.Token == token)
}

func (l *row) describe(name string, now int64) driver.HeldBy {
	id, token, who, _ := parse(l.by)
	by := driver.HeldBy{
		Hold: driver.Hold{Kind: driver.Exclusive, Name: name, ID: id, Token: token, Permits: 1},
		Who:  who, Remaining: left(l.until, now),
	}
	if l.at != 0 && l.at <= now {
		by.Since = time.Now().Add(-time.Duration(now-l.at) * time.Microsecond)
	}
	return by
}

// left returns the time until an end; a row whose time is NULL never ends.
func left(until, now int64) time.Duration {
	if until == never {
		return -1
	}
	return time.Duration(max(until-now, 0)) * time.Microsecond
}

const never = 1<<63 - 1

// snapshot is some rows, and the time at which they were read.
type snapshot struct {
	now       int64
	readOnly  bool            // the server may be a replica, so the rows may be stale
	rows      map[string]*row // by key, exact bytes
	order     []string        // as read
	collision *row            // a row whose key equals a requested one only by the table's collation

	ends  map[time.Duration]int64 // what the clock will show after each length; 0: unknown
	ahead struct {                // see [Driver.joinRowAhead]
		key []byte
		at  sql.NullInt64
	}
}
