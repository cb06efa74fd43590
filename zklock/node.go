package zklock

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/pawl-lock/pawl/driver"
)

// bases are what the names of nodes have before their numbers, and what such a node is there for: those of Curator's
// recipes, and kazoo's own two.
var bases = []struct {
	text string
	kind driver.Kind
}{
	{"lock-", driver.Exclusive}, {"__READ__", driver.Read}, {"__WRIT__", driver.Write}, {"latch-", driver.Leader},
	{"lease-", driver.Permits}, {"__lock__", driver.Exclusive}, {"__rlock__", driver.Read},
}

// baseOf is Curator's base for a kind; "" if it has none.
func baseOf(k driver.Kind) string {
	for _, b := range bases {
		if b.kind == k {
			return b.text
		}
	}
	return ""
}

// The directories of a semaphore, inside that of its name.
const (
	locksDir  = "locks"
	leasesDir = "leases"
)

// node is a contender's node, as its name tells.
type node struct {
	name  string
	kind  driver.Kind // never Fair: that is Exclusive here
	seq   int32
	id    string // of a pawl hold; "" for another client's
	kazoo bool   // has kazoo's own base
}

// parse reads a child's name. It returns false for one that is no contender's.
func parse(name string) (node, bool) {
	for _, b := range bases {
		i := strings.LastIndex(name, b.text)
		if i < 0 {
			continue
		}
		digits := name[i+len(b.text):]
		seq, err := strconv.ParseInt(digits, 10, 32)
		if err != nil || len(digits) < 10 || digits[0] == '+' {
			continue
		}
		return node{name, b.kind, int32(seq), idOf(name[:i]), strings.HasSuffix(b.text, "lock__")}, true
	}
	return node{}, false
}

// A pawl node is named _c_<uuid>-<n>-<base><sequence>, from the ID "<uuid>:<n>" of its hold. What keeps the name taken
// after the hold's end has the hold's ID with ".kept" behind it.
const kept = ".kept"

// tag returns the part of a node's name before its base.
func tag(id string) string { return "_c_" + strings.Replace(id, ":", "-", 1) + "-" }

// idOf returns the ID that a tag was made of; "" if it is another client's.
func idOf(tag string) string {
	head, begins := strings.CutPrefix(tag, "_c_")
	head, ends := strings.CutSuffix(head, "-")
	if !begins || !ends || len(head) < 38 || head[36] != '-' {
		return ""
	}
	id := head[:36] + ":" + head[37:]
	if checkID(strings.TrimSuffix(id, kept)) != nil {
		return ""
	}
	return id
}

// checkID refuses an ID that no node name can be made of.
func checkID(id string) error {
	uuid, number, _ := strings.Cut(id, ":")
	odd := strings.Trim(uuid, "0123456789abcdef-") + strings.Trim(number, "0123456789")
	if len(uuid) != 36 || number == "" || odd != "" {
		return invalid("a hold's ID is \"<uuid>:<number>\", not %q", id)
	}
	return nil
}

// before orders sequence numbers. Negative ones come after the largest: see node.counterExhausted.
func before(a, b int32) bool { return a-b < 0 }

// view is a lock's directory at one moment: the contenders, by their sequence numbers.
type view struct {
	nodes     []node
	strangers []string // children that are no contender's
	semaphore bool     // has a semaphore's subdirectories, in use or not
	zxid      int64    // of the last change of the children: a lower bound of the current zxid
	born      int64    // the directory's czxid: when it was created
}

func look(children []string) view {
	var v view
	for _, name := range children {
		switch n, ok := parse(name); {
		case ok:
			v.nodes = append(v.nodes, n)
		case name == locksDir || name == leasesDir:
			v.semaphore = true
		default:
			v.strangers = append(v.strangers, name)
		}
	}
	if len(v.nodes) == 0 {
		return v
	}
	ref := v.nodes[0].seq
	slices.SortFunc(v.nodes, func(a, b node) int {
		return cmp.Or(cmp.Compare(a.seq-ref, b.seq-ref), strings.Compare(a.name, b.name))
	})
	return v
}

// ours reports whether clients of pawl have nodes in the directory.
func (v view) ours() bool {
	return slices.ContainsFunc(v.nodes, func(n node) bool { return n.id != "" })
}

// own returns the nodes of a hold, the oldest first.
func (v view) own(id string) []node {
	var out []node
	for _, n := range v.nodes {
		if n.id == id {
			out = append(out, n)
		}
	}
	return out
}

// named returns the node of that name, or nil.
func (v view) named(name string) *node {
	for i := range v.nodes {
		if v.nodes[i].name == name {
			return &v.nodes[i]
		}
	}
	return nil
}

// holders returns the nodes that have the lock: the first, or the readers before the first writer.
func (v view) holders() []node {
	n := min(len(v.nodes), 1)
	if n > 0 && v.nodes[0].kind == driver.Read {
		for n < len(v.nodes) && v.nodes[n].kind == driver.Read {
			n++
		}
	}
	return v.nodes[:n]
}

// verdict says what a contender may do.
type verdict struct {
	blocker  string      // the nearest node in front that must go first; "": it may get in
	oldest   string      // the first of those in front that must go first
	holder   node        // the first of those that hold
	ahead    int         // waiters in front
	mismatch driver.Kind // the blocker uses the name as this; 0: as the contender does
}

// judge says what a contender of kind k may do: own is its node, or nil for one that has none and would come last.
func (v view) judge(k driver.Kind, own *node) verdict {
	var out verdict
	front := v.nodes
	if own != nil {
		front = front[:slices.IndexFunc(front, func(n node) bool { return !before(n.seq, own.seq) })]
	}
	for _, n := range front {
		if n.kind.Family() != k.Family() {
			return verdict{mismatch: n.kind, blocker: n.name, oldest: n.name}
		}
		if k != driver.Read || n.kind == driver.Write {
			out.oldest = cmp.Or(out.oldest, n.name)
			out.blocker = n.name
		}
	}
	if out.blocker != "" {
		h := view{nodes: front}.holders()
		out.holder = h[0]
		out.ahead = len(front) - len(h)
	}
	return out
}
