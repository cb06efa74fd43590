package etcdlock

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/pawl-lock/pawl/driver"
)

// A contender's key is <base>/<lease>, as concurrency.NewMutex has it, or <base>/<lease>/<form><id>, where base is the
// prefix and the name, byte for byte, and lease is the one that it was made with, in lower-case hex. Foreign clients
// take every key under <base>/ for a contender; pawl only those that have one of these two shapes, so that the keys of
// a name "a/b" mean nothing to a name "a". No two names share a key: read from its end, a key has one shape only, since
// a form is never a hex digit.
const (
	formPlain   = byte(0)   // <base>/<lease>: a mutex, pawl's or not
	formMutex   = byte('x') // format 1 only: a further mutex contender of one process
	formRead    = byte('r')
	formWrite   = byte('w')
	formPermit  = byte('p') // see parsePermits
	formLeader  = byte('l')
	formTerm    = byte('L') // a leader whose token is the plain create revision
	formOnce    = byte('o')
	formKept    = byte('k') // beside the key of a hold that ended but keeps its name: no contender
	formResult  = byte('y') // what a Once left: no contender
	formUnknown = byte('?') // any other, as a later version may write it: it excludes everybody
)

// kinds says what the forms of contenders stand for, but for the plain one.
var kinds = map[byte]driver.Kind{formMutex: driver.Exclusive, formRead: driver.Read, formWrite: driver.Write, formPermit: driver.Permits,
	formLeader: driver.Leader, formTerm: driver.Leader, formOnce: driver.Once}

// first and last bound the keys of the contenders for base.
func first(base string) string { return base + "/0" }
func last(base string) string  { return base + "/g" }

// contender is what one key says.
type contender struct {
	key      string
	rest     string // the key behind base and "/"
	rev      int64  // of creation: its place in line
	attached int64  // the lease that it lives by; 0: none
	form     byte
	id       string // pawl's; "" of a foreign one
	permits  int
	limit    int // of a semaphore; 0: the key does not tell
	value    []byte
	note     *record // of a mutex of pawl's, else nil
}

// record is the value of pawl's keys, but of a leader's, whose value is what it publishes. Other clients do not read
// it.
type record struct {
	ID   string `json:"id"`
	Kind string `json:"kind"`
	driver.Holder
	Peer bool `json:"peer,omitempty"` // its token is a plain revision

	// Of a semaphore's contender; see queue.limit.
	Limit   int  `json:"limit,omitempty"`
	Resized int  `json:"resized,omitempty"` // how often the limit was changed before it was this one
	Holds   bool `json:"holds,omitempty"`   // it had its permits when that happened
}

func (r record) text() string {
	b, _ := json.Marshal(r) // strings and numbers always marshal
	return string(b)
}

// keyOf returns the key of a hold under a lease.
func keyOf(base string, lease int64, h driver.Hold, peer bool) string {
	form := h.Kind.String()[:1] // the forms are the initials of the kinds
	switch {
	case h.Kind.Family() == driver.Exclusive:
		return plainKey(base, lease)
	case h.Kind == driver.Permits:
		return plainKey(base, lease) + "/" + form + strconv.Itoa(h.Permits) + "." + storedID(h)
	case h.Kind == driver.Leader && peer:
		form = string(formTerm)
	}
	return plainKey(base, lease) + "/" + form + h.ID
}

// storedID returns the ID in the value of a hold's key. For permits it is what format 2 takes for the ID in the key:
// that format ignores a value with any other, and so would not learn the limit.
func storedID(h driver.Hold) string {
	if h.Kind == driver.Permits {
		return strconv.Itoa(h.Permits) + "." + h.ID
	}
	return h.ID
}

func plainKey(base string, lease int64) string { return base + "/" + strconv.FormatInt(lease, 16) }

// parse reads a key under base. It returns false for one that is no contender's.
func parse(base string, kv *mvccpb.KeyValue) (contender, bool) {
	rest, ok := strings.CutPrefix(string(kv.Key), base+"/")
	if !ok {
		return contender{}, false
	}
	c := contender{key: string(kv.Key), rest: rest, rev: kv.CreateRevision, attached: kv.Lease, value: kv.Value,
		permits: 1}
	lease, form, formed := strings.Cut(rest, "/")
	if !isLease(lease) || formed && !isSuffix(form) {
		return contender{}, false
	}
	if formed && !c.read(form) {
		// Every key of pawl's has a lease and a hold's ID. One with neither is application data.
		c.form, c.id, c.permits, c.limit = formUnknown, "", 1, 0
		return c, kv.Lease != 0 || strings.Contains(form, ":")
	}
	var r record
	switch c.form {
	case formPlain:
		if json.Unmarshal(kv.Value, &r) == nil && goodID(r.ID) {
			c.note, c.id = &r, r.ID
		}
	case formMutex, formRead, formWrite, formPermit, formOnce:
		if json.Unmarshal(kv.Value, &r) == nil && strings.HasSuffix(r.ID, c.id) {
			c.note, c.limit = &r, cmp.Or(r.Limit, c.limit)
		}
	}
	return c, true
}

// isSuffix reports whether s can follow "<lease>/" in a key of the same name, and so is not part of a nested name's.
func isSuffix(s string) bool { return s != "" && !strings.Contains(s, "/") && !isLease(s) }

func (c *contender) read(form string) bool {
	c.form, c.id = form[0], form[1:]
	if c.form == formPermit && !c.parsePermits() {
		return false
	}
	return goodID(c.id) && (kinds[c.form] != 0 || c.form == formKept || c.form == formResult)
}

// parsePermits reads p<limit>.<permits>.<id> (format 1) and p<permits>.<id> (format 2). This version writes
// p<permits>.<permits>.<id>, in which both formats find the number of permits, and has the limit in the value.
func (c *contender) parsePermits() bool {
	number := func() int {
		digits, rest, found := strings.Cut(c.id, ".")
		n, err := strconv.ParseInt(digits, 10, 32)
		if !found || err != nil || n < 1 {
			return 0
		}
		c.id = rest
		return int(n)
	}
	if c.permits = number(); c.permits == 0 {
		return false
	}
	if n := number(); n > 0 {
		c.limit, c.permits = c.permits, n
	}
	return true
}

// split finds the base of any contender's key, from the end.
func split(key string) (base string, ok bool) {
	i := strings.LastIndexByte(key, '/')
	if i < 1 {
		return "", false
	}
	if isLease(key[i+1:]) {
		return key[:i], true
	}
	j := strings.LastIndexByte(key[:i], '/')
	if j < 1 || !isLease(key[j+1:i]) || !isSuffix(key[i+1:]) {
		return "", false
	}
	return key[:j], true
}

// isLease reports whether s is a lease as keys have it: hex digits in lower case without leading zeros.
func isLease(s string) bool {
	return s != "" && len(s) <= 16 && s[0] != '0' && strings.Trim(s, "0123456789abcdef") == ""
}

// goodID reports whether an ID can be part of a key.
func goodID(id string) bool {
	odd := func(c rune) bool { return c <= ' ' || c >= 0x7f || c == '/' }
	return id != "" && len(id) <= 256 && !strings.ContainsFunc(id, odd)
}

// family returns what the name is in use as; 0: a foreign key does not tell a mutex from an election.
func (c *contender) family() driver.Kind {
	if c.form == formUnknown || c.form == formPlain && c.note == nil {
		return 0
	}
	return c.kind().Family()
}

func (c *contender) kind() driver.Kind {
	if c.note != nil && c.note.Kind == driver.Fair.String() {
		return driver.Fair
	}
	return cmp.Or(kinds[c.form], driver.Exclusive)
}

// peer reports whether the contender's token is a plain revision.
func (c *contender) peer() bool { return c.form == formTerm || c.note != nil && c.note.Peer }

// token is that of the hold, or 0: no key tells that of a mutex which is numbered by plain revisions.
func (c *contender) token() int64 {
	switch {
	case c.form == formTerm:
		return c.rev
	case c.id == "" || c.peer():
		return 0
	}
	return c.rev << spanBits
}

// spanBits is how many low bits of a token number the hand-offs of one hold.
const spanBits = 8

func contenders(base string, kvs []*mvccpb.KeyValue) []contender {
	cs := make([]contender, 0, len(kvs))
	for _, kv := range kvs {
		if c, ok := parse(base, kv); ok {
			cs = append(cs, c)
		}
	}
	slices.SortFunc(cs, func(a, b contender) int {
		return cmp.Or(cmp.Compare(a.rev, b.rev), cmp.Compare(a.key, b.key))
	})
	return cs
}
