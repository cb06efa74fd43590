package zklock

import (
	"fmt"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const uuid = "0f1e2d3c-4b5a-4678-9abc-def012345678"

func TestParse(t *testing.T) {
	for name, want := range map[string]node{
		"_c_" + uuid + "-lock-0000000017":                     {kind: driver.Exclusive, seq: 17},
		"_c_" + uuid + "-7-lock-0000000017":                   {kind: driver.Exclusive, seq: 17, id: uuid + ":7"},
		"_c_" + uuid + "-7.kept-lock-0000000017":              {kind: driver.Exclusive, seq: 17, id: uuid + ":7.kept"},
		"_c_" + uuid + "-7-__READ__0000000005":                {kind: driver.Read, seq: 5, id: uuid + ":7"},
		"_c_" + uuid + "-__WRIT__0000000005":                  {kind: driver.Write, seq: 5},
		"_c_" + uuid + "-7-latch-2147483647":                  {kind: driver.Leader, seq: 2147483647, id: uuid + ":7"},
		"_c_" + uuid + "-7-lease-0000000005":                  {kind: driver.Permits, seq: 5, id: uuid + ":7"},
		"_c_" + uuid + "-7.once-lock-0000000017":              {kind: driver.Once, seq: 17, id: uuid + ":7"},
		"_c_" + uuid + "-7.done60-lock-0000000017":            {kind: driver.Once, seq: 17, id: uuid + ":7", window: 60e6},
		"_c_" + uuid + "-7.done060-__READ__0000000017":        {kind: driver.Read, seq: 17, id: uuid + ":7.kept", window: 60e6},
		"_c_" + uuid + "-7.kept060-lease-0000000017":          {kind: driver.Permits, seq: 17, id: uuid + ":7.kept", window: 60e6},
		"_c_" + uuid + "-7.done0-lock-0000000017":             {kind: driver.Exclusive, seq: 17},
		"_c_" + uuid + "-7-future-0000000017":                 {kind: driver.Exclusive, seq: 17},
		"_c_" + uuid + "-7.odd-lease-0000000005":              {kind: driver.Permits, seq: 5},
		"_c_" + uuid + "-lock--2147483648":                    {kind: driver.Exclusive, seq: -2147483648},
		"_c_" + uuid + "-lock--000000001":                     {kind: driver.Exclusive, seq: -1},
		"_c_0123456789abcdef0123456789abcdef-lock-0000000003": {kind: driver.Exclusive, seq: 3},
		"0123456789abcdef0123456789abcdef__lock__0000000003":  {kind: driver.Exclusive, seq: 3, kazoo: true},
		"0123456789abcdef0123456789abcdef__rlock__0000000003": {kind: driver.Read, seq: 3, kazoo: true},
		"0123456789abcdef0123456789abcdef-lock-0000000003":    {kind: driver.Exclusive, seq: 3},
		"lock-0000000001":                                     {kind: driver.Exclusive, seq: 1},
		"a-lock-b-lock-0000000001":                            {kind: driver.Exclusive, seq: 1},
	} {
		want.name = name
		if got, ok := parseNode(name); !ok || got != want {
			t.Errorf("%q: got %+v, %v, want %+v", name, got, ok, want)
		}
	}
	for _, name := range []string{"0", "locks", "leases", "lock-", "lock-1", "lock-+000000001", "lock-00000000x1",
		"lock-2147483648", "lock--2147483649", "_c_", "_c_x-lock-", "", "config"} {
		if got, ok := parseNode(name); ok {
			t.Errorf("%q is no contender's name, got %+v", name, got)
		}
	}
}

func TestTagsAreReadBack(t *testing.T) {
	for _, id := range []string{uuid + ":0", uuid + ":1", uuid + ":18446744073709551615"} {
		if err := checkID(id); err != nil {
			t.Fatal(err)
		}
		n, ok := parseNode(tag(id) + baseOf(driver.Exclusive) + "0000000001")
		if !ok || n.id != id {
			t.Errorf("%q came back as %+v", id, n)
		}
	}
	for _, id := range []string{"", ":", uuid, uuid + ":", uuid + ":x", "0F1E2D3C-4b5a-4678-9abc-def012345678:1",
		"short:1", uuid + ":1/2"} {
		if checkID(id) == nil {
			t.Errorf("the ID %q should be refused", id)
		}
	}
}

// Nodes that are created together at the counter's end get negative numbers, which follow the largest.
func TestOrderOfSequenceNumbers(t *testing.T) {
	random := testkit.NewRandom(1)
	name := func(seq int32) string { return fmt.Sprintf("_c_%s-lock-%010d", uuid, seq) }
	for _, first := range []int32{0, 17, 2147483640, 2147483647, -2147483648, -3, -1} {
		var names []string
		for i := range int32(8) {
			names = append(names, name(first+i))
		}
		want := append([]string{}, names...)
		random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		v := parseListing(names)
		for i, n := range v.nodes {
			if n.name != want[i] {
				t.Fatalf("from %d: number %d is %q, want %q", first, i, n.name, want[i])
			}
			w := v.decide(driver.Exclusive, &n)
			if i == 0 && w.blocker != "" || i > 0 &&
				(w.blocker != want[i-1] || w.holder.name != want[0] || w.ahead != i-1) {
				t.Errorf("from %d: the decision of number %d is %+v", first, i, w)
			}
		}
	}
}

func TestDecide(t *testing.T) {
	name := func(k driver.Kind, seq int) string { return fmt.Sprintf("_c_%s-%s%010d", uuid, baseOf(k), seq) }
	r0, r1, w2 := name(driver.Read, 0), name(driver.Read, 1), name(driver.Write, 2)
	r3, w4 := name(driver.Read, 3), name(driver.Write, 4)
	v := parseListing([]string{w4, r3, w2, r1, r0, "unrelated"})
	for _, c := range []struct {
		own, blocker, holder string
		ahead                int
	}{{r0, "", "", 0}, {r1, "", "", 0}, {w2, r1, r0, 0}, {r3, w2, r0, 1}, {w4, r3, r0, 2}} {
		n := v.named(c.own)
		if w := v.decide(n.kind, n); w.blocker != c.blocker || w.holder.name != c.holder || w.ahead != c.ahead ||
			w.mismatch != 0 {
			t.Errorf("%s: got %+v, want %+v", c.own, w, c)
		}
	}
	if w := v.decide(driver.Read, nil); w.blocker != w4 {
		t.Errorf("a reader who comes now waits for %q, want %q", w.blocker, w4)
	}
	if w := v.decide(driver.Exclusive, nil); w.mismatch != driver.Read {
		t.Errorf("a mutex on a read-write lock: got %+v", w)
	}
	// Curator's downgrade: a read node with the number of its thread's own write node. The next one waits for both.
	down := parseListing([]string{name(driver.Write, 5), "_c_a" + name(driver.Read, 5), name(driver.Write, 6)})
	last := down.named(name(driver.Write, 6))
	if w := down.decide(driver.Write, last); w.blocker == "" || w.ahead > 1 {
		t.Errorf("behind a downgrade: got %+v", w)
	}
	only := parseListing([]string{"_c_a" + name(driver.Read, 5), name(driver.Write, 6)})
	last = only.named(name(driver.Write, 6))
	if w := only.decide(driver.Write, last); w.blocker != "_c_a"+name(driver.Read, 5) {
		t.Errorf("behind the read node of a downgrade: got %+v", w)
	}
	// Two kinds that came at the same time: the later one gives way.
	mixed := parseListing([]string{name(driver.Exclusive, 1), name(driver.Leader, 2)})
	first, second := mixed.nodes[0], mixed.nodes[1]
	if w := mixed.decide(driver.Exclusive, &first); w.mismatch != 0 || w.blocker != "" {
		t.Errorf("the first kind: got %+v", w)
	}
	if w := mixed.decide(driver.Leader, &second); w.mismatch != driver.Exclusive {
		t.Errorf("the second kind: got %+v", w)
	}
}
