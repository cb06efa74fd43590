package etcdlock

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/pawl-lock/pawl/driver"
)

const uuid = "11111111-2222-4333-8444-555555555555"

func TestKeysAreParsed(t *testing.T) {
	const id = uuid + ":7"
	for _, c := range []struct {
		rest string
		form byte
		ok   bool
	}{
		{"1f", formPlain, true},
		{"694d7fe65d00b112", formPlain, true},
		{"1f/x" + id, formMutex, true},
		{"1f/r" + id, formRead, true},
		{"1f/w" + id, formWrite, true},
		{"1f/p2." + id, formPermit, true},
		{"1f/p5.2." + id, formPermit, true},
		{"1f/l" + id, formLeader, true},
		{"1f/L" + id, formPeerLeader, true},
		{"1f/o" + id, formOnce, true},
		{"1f/k" + id, formMinHold, true},
		{"1f/y" + id, formResult, true},
		{"", 0, false},
		{"0", 0, false},
		{"01f", 0, false},               // padded
		{"1F", 0, false},                // upper case
		{"b", formPlain, true},          // a name "…/b" has keys "…/b/1f", not "…/b"
		{"b/1f", 0, false},              // of such a name
		{"1f/2e", 0, false},             // of a name "…/1f"
		{"1f/x" + id + "/2e", 0, false}, // of a name that looks like a key
		{"1f/", 0, false},
		{"/1f", 0, false},
		{"1f/status", 0, false}, // application data
		{"1f/year", 0, false},
		{"1f/year:2024", 0, false},
		{"1f/z" + id, formUnknown, true},
		{"1f/p0." + id, formUnknown, true},
		{"1f/p-1." + id, formUnknown, true},
		{"12345678901234567", 0, false},
	} {
		got, ok := parseEntry("base", &mvccpb.KeyValue{Key: []byte("base/" + c.rest), CreateRevision: 5})
		if ok != c.ok || ok && (got.form != c.form || got.suffix != c.rest) {
			t.Errorf("%q: %v, form %q", c.rest, ok, got.form)
		}
		if base, found := baseOf("base/" + c.rest); c.ok && (!found || base != "base") {
			t.Errorf("base of %q: %q, %v", c.rest, base, found)
		}
	}
}

func TestTokens(t *testing.T) {
	kv := &mvccpb.KeyValue{Key: []byte("n/1f"), CreateRevision: 10, ModRevision: 15, Lease: 0x1f}
	for value, want := range map[string]int64{
		"":           0,
		"a proposal": 0,
		`{"id":"` + uuid + `:1","kind":"exclusive"}`:         10 << 8,
		`{"id":"` + uuid + `:1","kind":"fair","peer":true}`:  0, // only the holder knows it
		`{"id":"a b","kind":"exclusive"}`:                    0, // no ID of ours
		`{"id":"` + uuid + `:1","kind":"exclusive","token":`: 0,
	} {
		kv.Value = []byte(value)
		if c, ok := parseEntry("n", kv); !ok || c.token() != want {
			t.Errorf("%q: token %d, want %d", value, c.token(), want)
		}
	}
}

// FuzzBaseOf wants every key to belong to one name at most, and to be read from both ends alike.
func FuzzBaseOf(f *testing.F) {
	for _, s := range []string{"a/1f", "a/1f/x1:2", "a/b/1f/2e", "/", "//1f", "a/1f/p2.z", "\x00/1f", "a/1f/xid/2e",
		"a/1/1/1"} {
		f.Add(s, int64(0x1f), uuid+":1")
	}
	f.Fuzz(func(t *testing.T, name string, lease int64, id string) {
		if name == "" || lease <= 0 || !isHoldID(id) {
			return
		}
		for kind := driver.Exclusive; kind <= driver.Once; kind++ {
			h := driver.Hold{Kind: kind, Name: name, ID: id, Permits: 2}
			for _, key := range []string{keyOf(name, lease, h, true), keyOf(name, lease, h, false)} {
				base, ok := baseOf(key)
				if !ok || base != name {
					t.Fatalf("the key %q of %q is read as one of %q, %v", key, name, base, ok)
				}
				// No prefix of the key is another name's.
				for i := range key {
					if key[i] != '/' || key[:i] == name {
						continue
					}
					if c, ok := parseEntry(key[:i], &mvccpb.KeyValue{Key: []byte(key)}); ok {
						t.Fatalf("the key %q of %q counts for %q too: %+v", key, name, key[:i], c)
					}
				}
			}
		}
	})
}

func TestDecide(t *testing.T) {
	key := func(i int, rest string) *mvccpb.KeyValue {
		value := fmt.Appendf(nil, `{"id":"%s:%d","limit":3}`, uuid, i)
		return &mvccpb.KeyValue{Key: []byte("n/" + rest), CreateRevision: int64(i + 1), Value: value}
	}
	read, write, perm := "1/r"+uuid+":%d", "1/w"+uuid+":%d", "1/p%d."+uuid+":%d"
	queueOf := func(rests ...any) *queue {
		var cs []*mvccpb.KeyValue
		for i, r := range rests {
			switch r := r.(type) {
			case int:
				cs = append(cs, key(i, fmt.Sprintf(perm, r, i)))
			case string:
				switch r {
				case "r":
					r = fmt.Sprintf(read, i)
				case "w":
					r = fmt.Sprintf(write, i)
				}
				cs = append(cs, key(i, r))
			}
		}
		return newQueue("n", 0, cs)
	}
	for _, c := range []struct {
		q       *queue
		kind    driver.Kind
		permits int
		free    bool
		watch   string
		holders int
	}{
		{queueOf(), driver.Exclusive, 1, true, "", 0},
		{queueOf("1", "2"), driver.Exclusive, 1, false, "n/2", 1},
		{queueOf("r", "r"), driver.Read, 1, true, "", 2},
		{queueOf("r", "w", "r"), driver.Read, 1, false, "n/1/w" + uuid + ":1", 1},
		{queueOf("r", "r"), driver.Write, 1, false, "n/1/r" + uuid + ":1", 2},
		{queueOf("w", "r"), driver.Write, 1, false, "n/1/r" + uuid + ":1", 1},
		{queueOf(1, 1), driver.Permits, 1, true, "", 2},
		{queueOf(1, 1), driver.Permits, 2, false, "", 2},
		{queueOf(2, 2, 1), driver.Permits, 1, false, "", 1}, // nobody passes the second, who waits
	} {
		r := &driver.Request{Hold: driver.Hold{Kind: c.kind, Permits: c.permits}, Limit: 3}
		v, watch := c.q.decide(r, len(c.q.entries), false), ""
		if v.blocker != nil {
			watch = v.blocker.key
		}
		if v.mismatch != nil || (v.holder == nil) != c.free || watch != c.watch {
			t.Errorf("VIOLATION: %s after %d: %+v", c.kind, len(c.q.entries), v)
		}
		if n := len(slices.DeleteFunc(c.q.holders(), func(holds bool) bool { return !holds })); n != c.holders {
			t.Errorf("%d holders, want %d", n, c.holders)
		}
	}
}
