package zklock

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
)

// listing is a snapshot of a lock's directory.
type listing struct {
	nodes        []node   // the queue, by sequence number
	results      []node   // of a Once, expired or not
	unrelated    []string // children that belong to no lock
	hasSemaphore bool     // a semaphore's subdirectories exist, in use or not
	czxid        int64    // the directory's creation; 0: it does not exist
	pzxid        int64    // the last change of its children: a lower bound of the current zxid
}

func parseListing(children []string) listing {
	l := listing{nodes: make([]node, 0, len(children))}
	for _, name := range children {
		switch n, ok := parseNode(name); {
		case ok && n.isResult():
			l.results = append(l.results, n)
		case ok:
			l.nodes = append(l.nodes, n)
		case name == locksDir || name == leasesDir:
			l.hasSemaphore = true
		default:
			l.unrelated = append(l.unrelated, name)
		}
	}
	if len(l.nodes) > 1 {
		ref := l.nodes[0].seq
		slices.SortFunc(l.nodes, func(a, b node) int {
			return cmp.Or(cmp.Compare(a.seq-ref, b.seq-ref), strings.Compare(a.name, b.name))
		})
	}
	return l
}

// before orders sequence numbers. Negative ones follow the largest: see node.counterExhausted.
func before(a, b int32) bool { return a-b < 0 }

// size returns the number of children that Curator's semaphore counts.
func (l listing) size() int { return len(l.nodes) + len(l.unrelated) }

// hasPawlNodes reports whether a client of pawl holds or waits in the directory.
func (l listing) hasPawlNodes() bool {
	return slices.ContainsFunc(l.nodes, func(n node) bool { return n.id != "" })
}

// nodesOf returns the nodes of a hold, the oldest first.
func (l listing) nodesOf(id string) []node {
	var out []node
	for _, n := range l.nodes {
		if n.id == id {
			out = append(out, n)
		}
	}
	return out
}

// named returns the node of that name, or nil.
func (l listing) named(name string) *node {
	for i := range l.nodes {
		if l.nodes[i].name == name {
			return &l.nodes[i]
		}
	}
	return nil
}

// holders returns the nodes that hold the lock: the first, or the readers before the first writer.
func (l listing) holders() []node {
	n := min(len(l.nodes), 1)
	if n > 0 && l.nodes[0].kind == driver.Read {
		for n < len(l.nodes) && l.nodes[n].kind == driver.Read {
			n++
		}
	}
	return l.nodes[:n]
}

// decision is what a listing means for one contender.
type decision struct {
	blocker  string      // the nearest earlier node that conflicts; "": the contender may hold the lock
	oldest   string      // the earliest node that conflicts
	holder   node        // the first holder
	ahead    int         // earlier waiters
	mismatch driver.Kind // the blocker's kind, if it is of another family
}

// decide judges a contender of kind k. own is its node, or nil if it has none and would be last.
func (l listing) decide(k driver.Kind, own *node) decision {
	var out decision
	earlier := l.nodes
	if own != nil {
		earlier = earlier[:slices.IndexFunc(earlier, func(n node) bool { return !before(n.seq, own.seq) })]
	}
	for _, n := range earlier {
		if n.kind.Family() != k.Family() {
			return decision{mismatch: n.kind, blocker: n.name, oldest: n.name}
		}
		if k != driver.Read || n.kind == driver.Write {
			out.oldest = cmp.Or(out.oldest, n.name)
			out.blocker = n.name
		}
	}
	if out.blocker != "" {
		holders := listing{nodes: earlier}.holders()
		out.holder = holders[0]
		out.ahead = len(earlier) - len(holders)
	}
	return out
}
