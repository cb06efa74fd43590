package resultjson

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"math/big"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// This file has the types that package reflect cannot generate, and some values of each.

type cents struct{ n int }

// Cents is exported, so that it can be an exported embedded field.
type Cents struct{ n int }

// level is written as a name that nothing reads.
type level int

func (l level) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "level-%d", int(l)), nil }

// renamed is written with a name that no field has.
type renamed struct{ N int }

func (r renamed) MarshalJSON() ([]byte, error) { return json.Marshal(map[string]int{"amount": r.N}) }

// halfRead writes an unexported field, and cannot read it.
type halfRead struct {
	Currency string
	n        int
}

func (h halfRead) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"Currency": h.Currency, "n": h.n})
}

// computed adds a name to its JSON, and needs no unmarshaler.
type computed struct{ N int }

func (c computed) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]int{"N": c.N, "twice": 2 * c.N})
}

// scaled reads another unit than package json writes.
type scaled int

func (s *scaled) UnmarshalJSON(text []byte) error {
	n, err := strconv.Atoi(string(text))
	*s = scaled(100 * n)
	return err
}

// unread has an unmarshaler that changes only a copy.
type unread struct{ n int }

func (u unread) MarshalJSON() ([]byte, error) { return json.Marshal(u.n) }

func (unread) UnmarshalJSON([]byte) error { return nil }

// stamped inherits the methods of its time, which omit N.
type stamped struct {
	time.Time
	N int
}

// nullable is null unless it is valid.
type nullable struct {
	N     int
	Valid bool
}

func (n nullable) MarshalJSON() ([]byte, error) {
	if !n.Valid {
		return []byte("null"), nil
	}
	return json.Marshal(n.N)
}

func (n *nullable) UnmarshalJSON(text []byte) error {
	n.Valid = string(text) != "null"
	return json.Unmarshal(text, &n.N)
}

func (n nullable) String() string {
	if !n.Valid {
		return "null"
	}
	return strconv.Itoa(n.N)
}

// labelled inherits the methods of a nullable value.
type labelled struct {
	nullable
	Label string
}

// ambiguous inherits no methods, so its JSON is {}.
type ambiguous struct {
	time.Time
	big.Int
	N int
}

// set is written in the order of a map.
type set struct{ members map[int]bool }

func (s set) MarshalJSON() ([]byte, error) { return json.Marshal(slices.Collect(maps.Keys(s.members))) }

func (s *set) UnmarshalJSON(text []byte) error {
	var members []int
	err := json.Unmarshal(text, &members)
	*s = setOf(members...)
	return err
}

func setOf(members ...int) set {
	s := set{map[int]bool{}}
	for _, m := range members {
		s.members[m] = true
	}
	return s
}

// small counts as zero for omitzero, although it may not be.
type small int

func (s small) IsZero() bool { return s < 10 }

// folded is a key that loses its case.
type folded struct{ S string }

func (f folded) MarshalText() ([]byte, error) { return []byte(strings.ToLower(f.S)), nil }

func (f *folded) UnmarshalText(text []byte) error {
	f.S = string(text)
	return nil
}

type guarded struct {
	sync.Mutex
	N     int
	cache map[string]int
}

type behindUnexported struct{ *promoted }

type inheritsNil struct{ *big.Int }

type text string

var (
	noon = time.Date(2026, 1, 2, 12, 0, 0, 5, time.FixedZone("", 90*60))

	texts = []string{"", "a", "null", `"<\>"` + "\n\u2028", "\ufffd", "caf\xe9", "\xff\x00\"\\\xf0\x9f", `\udce9`, "😀\x80"}
)

func printed[T any](v T) string { return fmt.Sprintf("%#v", v) }

func instant(t time.Time) string { return t.Format(time.RFC3339Nano) }

func digits(n big.Int) string { return n.String() }

var keyLeaves = []shape{
	leaf(printed, texts...),
	leaf(printed, text(""), text("\xe9"), text("\xe8")),
	leaf(printed, 0, -1, math.MaxInt),
	leaf(printed[uint8], 0, 255),
	leaf(printed[level], 0, 1),
	leaf(instant, time.Time{}, noon),
	leaf(netip.Addr.String, netip.MustParseAddr("192.0.2.1"), netip.IPv6Loopback()),
}

var leaves = append([]shape{
	leaf(printed, false, true),
	leaf(printed[uint64], 0, math.MaxUint64),
	leaf(printed, 0, 0.1+0.2, 1e300, math.NaN(), math.Inf(1)),
	leaf(printed[float32], 0, 0.1),
	leaf(printed, 0, time.Second),
	leaf(printed, 0, 1i),
	leaf(func(f func()) string { return printed(f == nil) }, nil, func() {}),
	leaf(func(b []byte) string { return string(b) }, nil, []byte{}, []byte{0, 255}),
	leaf(printed, json.Number("1"), json.Number("0.10")),
	leaf(func(m json.RawMessage) string { return strings.ReplaceAll(string(m), " ", "") }, json.RawMessage(`{"a": 1}`)),
	leaf(digits, big.Int{}, *big.NewInt(42)),
	leaf(func(u url.URL) string { return u.String() }, url.URL{Host: "a"}, url.URL{Host: "a", User: url.User("b")}),
	leaf(printed, cents{}, cents{995}),
	leaf(printed, struct{ Cents }{}, struct{ Cents }{Cents{995}}),
	leaf(printed, renamed{}, renamed{1}),
	leaf(printed, halfRead{"EUR", 0}, halfRead{"EUR", 995}),
	leaf(printed, computed{}, computed{1}),
	leaf(printed[scaled], 0, 1),
	leaf(printed, unread{}, unread{1}),
	leaf(printed, ownMarshaler{}, ownMarshaler{1}),
	leaf(printed, streamed{}, streamed{1}),
	leaf(printed[small], 0, 1, 10),
	leaf(nullable.String, nullable{}, nullable{N: 1}, nullable{1, true}),
	leaf(func(l labelled) string { return l.String() + l.Label }, labelled{}, labelled{Label: "a"}),
	leaf(func(s stamped) string { return fmt.Sprint(instant(s.Time), s.N) }, stamped{noon, 0}, stamped{noon, 1}),
	leaf(func(a ambiguous) string { return fmt.Sprint(instant(a.Time), a.N) }, ambiguous{N: 1}, ambiguous{Time: noon}),
	leaf(func(s set) string { return fmt.Sprint(s.members) }, setOf(), setOf(1, 2, 3, 4, 5)),
	leaf(func(g *guarded) string { return printed(g != nil && g.N == 1) }, nil, &guarded{N: 1, cache: map[string]int{"a": 1}}),
	leaf(func(b behindUnexported) string { return fmt.Sprint(b.promoted) }, behindUnexported{}, behindUnexported{&promoted{"a"}}),
	leaf(func(i inheritsNil) string { return i.Int.String() }, inheritsNil{}, inheritsNil{big.NewInt(1)}),
	leaf[error](printed, nil, errors.New("declined"), (*fs.PathError)(nil)),
	leaf[fmt.Stringer](printed, nil, time.Second),
	untypedLeaf(),
}, keyLeaves...)

// untypedLeaf is an interface without methods. Each value is shown as what later callers have to get for it.
func untypedLeaf() shape {
	type object = map[string]any
	type shadowed struct {
		promoted
		ID string
	}
	const impossible = "no replay has this"
	cases := []struct{ value, replay any }{
		{nil, nil},
		{(*int)(nil), nil},
		{7, 7.0},
		{float32(0.1), 0.1},
		{id, id},
		{json.Number("19.90"), 19.9},
		{json.Number("123456789.123456789012"), json.Number("123456789.123456789012")},
		{"caf\xe9", "caf\xe9"},
		{[]string{"\xff"}, []any{"\xff"}},
		{object{"\xff": 1, "\xfe": noon}, object{"\xff": 1.0, "\xfe": instant(noon)}},
		{halfRead{"EUR", 5}, object{"Currency": "EUR", "n": 5.0}},
		{struct{ Z, A level }{1, 2}, object{"Z": "level-1", "A": "level-2"}},
		{&guarded{N: 1, cache: map[string]int{"a": 1}}, object{"N": 1.0}},
		{shadowed{ID: "a"}, object{"ID": "a"}},
		{big.NewInt(5), 5.0},
		{shadowed{promoted{"a"}, "b"}, impossible},
		{object{"total": cents{995}}, impossible},
		{[]any{errors.New("declined")}, impossible},
		{object{"n": *big.NewInt(5)}, impossible},
		{struct{ Total *cents }{&cents{995}}, impossible},
		{stamped{noon, 1}, impossible},
		{[]*cents{nil}, []any{nil}},
		{[]cents{{995}}, impossible},
		{[1]cents{{995}}, impossible},
		{map[int]cents{1: {995}}, impossible},
		{struct{ *shadowed }{}, object{}},
		{struct {
			promoted
			receipt
		}{promoted: promoted{"a"}}, impossible},
		{ambiguous{Time: noon}, impossible},
	}
	var values []any
	replays := map[string]string{}
	show := func(v any) string { return fmt.Sprintf("%T %#[1]v", v) }
	for _, c := range cases {
		values = append(values, c.value)
		replays[show(c.value)] = show(c.replay)
	}
	return leaf(func(v any) string {
		if replay, ok := replays[show(v)]; ok {
			return replay
		}
		return show(v)
	}, values...)
}
