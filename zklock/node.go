package zklock

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// A node of pawl's is named _c_<uuid>-<n>[<role>]-<base><sequence>, after the ID "<uuid>:<n>" of its hold. Other
// clients read only base and sequence. The roles are:
const (
	roleMinHold = ".kept" // keeps the name held after the hold's release
	roleOnce    = ".once" // a contender of a Once
	roleResult  = ".done" // the persistent result of a Once; followed by its window in milliseconds

	// A persistent minimum hold has one of these, followed by its window. Versions that do not know them take the first
	// for a result, which refuses every lock until they delete it on time. They would not count a result among a
	// semaphore's leases, so permits have the second, which they take for another client's.
	roleLongMinHold = roleResult + "0"
	roleLongPermit  = roleMinHold + "0"
)

// bases precede the sequence number in a node's name: those of Curator's recipes, and kazoo's own two.
var bases = []struct {
	text string
	kind driver.Kind
}{
	{"lock-", driver.Exclusive}, {"__READ__", driver.Read}, {"__WRIT__", driver.Write}, {"latch-", driver.Leader},
	{"lease-", driver.Permits}, {"__lock__", driver.Exclusive}, {"__rlock__", driver.Read},
}

// baseOf returns Curator's base for a kind. Fair and Once use that of a mutex.
func baseOf(k driver.Kind) string {
	for _, b := range bases {
		if b.kind == k {
			return b.text
		}
	}
	return bases[0].text
}

// The subdirectories of a semaphore.
const (
	locksDir  = "locks"
	leasesDir = "leases"
)

// node is what the name of a contender's node says.
type node struct {
	name   string
	kind   driver.Kind // never Fair: that is Exclusive here
	seq    int32
	id     string        // of pawl's hold, followed by roleMinHold for any minimum hold; "" for another client's
	kazoo  bool          // has kazoo's own base
	window time.Duration // of a result or a persistent minimum hold; 0: it is neither
}

func (n node) isResult() bool { return n.kind == driver.Once && n.window > 0 }

// parseNode parses a child's name. It returns false for one that belongs to no lock.
func parseNode(name string) (node, bool) {
	for _, b := range bases {
		i := strings.LastIndex(name, b.text)
		if i < 0 {
			continue
		}
		if seq, ok := parseSequence(name[i+len(b.text):]); ok {
			n := node{name: name, kind: b.kind, seq: seq, kazoo: strings.HasSuffix(b.text, "lock__")}
			n.parseTag(name[:i])
			return n, true
		}
	}
	if !hasUUID(name) {
		return node{}, false
	}
	// A later version of pawl or another recipe wrote it. It counts as a mutex, and as the first if it has no number.
	seq, ok := parseSequence(name[len(name)-10:])
	if !ok {
		seq = -1
	}
	return node{name: name, kind: driver.Exclusive, seq: seq}, true
}

func parseSequence(digits string) (int32, bool) {
	seq, err := strconv.ParseInt(digits, 10, 32)
	return int32(seq), err == nil && len(digits) >= 10 && digits[0] != '+'
}

// hasUUID reports whether a name begins with _c_<uuid>-, as pawl's and Curator's do.
func hasUUID(name string) bool {
	return len(name) >= 40 && strings.HasPrefix(name, "_c_") && name[39] == '-' && isUUID(name[3:39])
}

func isUUID(s string) bool { return len(s) == 36 && strings.Trim(s, "0123456789abcdef-") == "" }

// tag returns the part of a node's name before its base.
func tag(id string) string { return "_c_" + strings.Replace(id, ":", "-", 1) + "-" }

// parseTag fills in what a tag of pawl's says. A node with an unknown role counts as another client's.
func (n *node) parseTag(tag string) {
	if !hasUUID(tag) {
		return
	}
	rest, complete := strings.CutSuffix(tag[40:], "-")
	number, _, _ := strings.Cut(rest, ".")
	id, role := tag[3:39]+":"+number, rest[len(number):]
	if !complete || checkID(id) != nil {
		return
	}

	switch minHold := cmp.Or(windowAfter(roleLongMinHold, role), windowAfter(roleLongPermit, role)); {
	case role == "", role == roleMinHold:
		n.id = id + role
	case role == roleOnce:
		n.id, n.kind = id, driver.Once
	case minHold > 0:
		n.id, n.window = id+roleMinHold, minHold
	case windowAfter(roleResult, role) > 0:
		n.id, n.kind, n.window = id, driver.Once, windowAfter(roleResult, role)
	}
}

// windowAfter returns the window in a role that begins with prefix, or 0.
func windowAfter(prefix, role string) time.Duration {
	digits, found := strings.CutPrefix(role, prefix)
	ms, err := strconv.ParseInt(digits, 10, 64)
	if !found || err != nil || ms <= 0 || ms > driver.MaxTTL.Milliseconds() {
		return 0
	}
	return time.Duration(ms) * time.Millisecond
}

// windowOf rounds up a duration to what a node's name can have.
func windowOf(keep time.Duration) time.Duration {
	return (min(keep, driver.MaxTTL) + time.Millisecond - 1).Truncate(time.Millisecond)
}

// withRole returns the node that replaces n at its position in the queue. window follows the role, unless it is 0.
func (n node) withRole(role string, window time.Duration) node {
	if window > 0 {
		role += strconv.FormatInt(window.Milliseconds(), 10)
	}
	n.name = tag(strings.TrimSuffix(n.id, roleMinHold)+role) + n.name[strings.LastIndex(n.name, baseOf(n.kind)):]
	n.window = window
	return n
}

// asMinHold returns the node of a minimum hold that replaces n. It has a window only if it is persistent.
func (n node) asMinHold(window time.Duration) node {
	switch {
	case window == 0:
		return n.withRole(roleMinHold, 0)
	case n.kind == driver.Permits:
		return n.withRole(roleLongPermit, window)
	}
	return n.withRole(roleLongMinHold, window)
}

// checkID refuses an ID that cannot be part of a node's name.
func checkID(id string) error {
	uuid, number, _ := strings.Cut(id, ":")
	if !isUUID(uuid) || number == "" || strings.Trim(number, "0123456789") != "" {
		return invalid("a hold's ID is \"<uuid>:<number>\", not %q", id)
	}
	return nil
}
