package zklock

import (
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
	id     string        // of pawl's hold, followed by roleMinHold if it has that role; "" for another client's
	kazoo  bool          // has kazoo's own base
	window time.Duration // of a result; 0: it is none
}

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
	switch window, isResult := strings.CutPrefix(role, roleResult); {
	case role == "", role == roleMinHold:
		n.id = id + role
	case role == roleOnce:
		n.id, n.kind = id, driver.Once
	case isResult:
		if ms, err := strconv.ParseInt(window, 10, 64); err == nil && ms > 0 && ms <= driver.MaxTTL.Milliseconds() {
			n.id, n.kind, n.window = id, driver.Once, time.Duration(ms)*time.Millisecond
		}
	}
}

// withRole returns the node that replaces n at its position in the queue.
func (n node) withRole(role string) node {
	n.name = tag(n.id+role) + n.name[strings.LastIndex(n.name, baseOf(n.kind)):]
	return n
}

// checkID refuses an ID that cannot be part of a node's name.
func checkID(id string) error {
	uuid, number, _ := strings.Cut(id, ":")
	if !isUUID(uuid) || number == "" || strings.Trim(number, "0123456789") != "" {
		return invalid("a hold's ID is \"<uuid>:<number>\", not %q", id)
	}
	return nil
}
