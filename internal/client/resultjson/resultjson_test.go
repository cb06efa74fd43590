package resultjson

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

type receipt struct {
	ID    string
	cents int
}

type list struct {
	Next  *list
	Items []list
}

type promoted struct{ ID string }

type ownMarshaler struct{ n int }

func (o *ownMarshaler) MarshalJSON() ([]byte, error) { return json.Marshal(o.n) }

func (o *ownMarshaler) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, &o.n) }

// display has a marshaler whose output cannot be decoded.
type display struct{ ID, label string }

func (d *display) MarshalText() ([]byte, error) { return []byte(d.label), nil }

// message has the fields and the marker method that protoc-gen-go gives a message.
type message struct {
	state         struct{ info *int }
	ID            string
	unknownFields []byte
	sizeCache     int32
}

func (*message) ProtoMessage() {}

// warnings encodes v twice, as if for the first time.
func warnings(t *testing.T, v any) (found []string) {
	t.Helper()
	addressed.Clear()
	for range 2 {
		_, err := Marshal(v, func(_ string, args ...any) { found = append(found, fmt.Sprint(args[len(args)-1])) })
		if err != nil {
			t.Errorf("%T: %v", v, err)
		}
	}
	return found
}

func TestLostFieldIsReportedOnce(t *testing.T) {
	type cents int
	for _, c := range []struct {
		v     any
		field string
	}{
		{receipt{cents: 1}, "receipt.cents"},
		{&receipt{}, "receipt.cents"},
		{[]receipt{}, "receipt.cents"},
		{[1]*receipt{}, "receipt.cents"},
		{map[string]receipt{}, "receipt.cents"},
		{struct{ R receipt }{}, "receipt.cents"},
		{struct{ receipt }{}, "receipt.cents"},
		{display{}, "display.label"},
		{struct{ cents }{}, ".cents"},
		{struct{ state string }{}, ".state"},
		{&struct{ N atomic.Int64 }{}, "atomic.Int64.v"},
		{map[string]ownMarshaler{}, "ownMarshaler.n"}, // The values of a map have no address.
	} {
		if got := warnings(t, c.v); len(got) != 1 || !strings.HasSuffix(got[0], c.field) {
			t.Errorf("%T: warnings about %q, want one about %s", c.v, got, c.field)
		}
	}
}

func TestTypesThatEncodeWellAreNotReported(t *testing.T) {
	for _, v := range []any{
		nil, 1, "text", []byte("a"), map[string]any{}, struct{}{}, list{}, json.RawMessage("1"),
		time.Now(), netip.Addr{}, big.NewInt(1), *big.NewInt(1), struct{ N big.Int }{},
		ownMarshaler{}, []ownMarshaler{},
		&message{state: struct{ info *int }{info: nil}, unknownFields: nil, sizeCache: 1},
		struct{ promoted }{},
		&struct {
			sync.RWMutex
			mu     sync.Mutex
			once   *sync.Once
			_      int
			noCopy struct{}
			cache  int     `json:"-"`
			Hidden receipt `json:"-"`
		}{},
	} {
		if got := warnings(t, v); len(got) != 0 {
			t.Errorf("%T: warnings about %q", v, got)
		}
	}
}

func TestOnlyATypeOfWhichNothingIsKeptIsRefused(t *testing.T) {
	type opaque struct{ n int }
	_ = opaque{n: 1}
	for i, check := range []func() error{Check[opaque], Check[*opaque], Check[[]opaque], Check[struct{ O *opaque }], Check[struct{ opaque }]} {
		if err := check(); err == nil || !strings.Contains(err.Error(), "opaque.n") {
			t.Errorf("refused type %d: %v", i, err)
		}
	}
	for i, check := range []func() error{Check[struct{}], Check[*struct{}], Check[any], Check[error], Check[receipt], Check[*url.URL],
		Check[time.Time], Check[big.Int], Check[ownMarshaler], Check[*message], Check[list], Check[map[string]opaque], Check[*sync.Mutex]} {
		if err := check(); err != nil {
			t.Errorf("accepted type %d: %v", i, err)
		}
	}
}

func TestMarshalerWithAPointerReceiverIsUsed(t *testing.T) {
	got, err := Marshal(struct{ N big.Int }{*big.NewInt(42)}, nil)
	if err != nil || string(got) != `{"N":42}` {
		t.Errorf("VIOLATION: encoded as %s, %v", got, err)
	}
}

func TestMarshalerWithoutAnUnmarshalerIsNotForced(t *testing.T) {
	got, err := Marshal(display{ID: "a", label: "b"}, func(string, ...any) {})
	if err != nil || string(got) != `{"ID":"a"}` {
		t.Errorf("VIOLATION: encoded as %s, %v", got, err)
	}
}

func BenchmarkMarshal(b *testing.B) {
	var v any = promoted{ID: "a"}
	b.Run("json", func(b *testing.B) {
		for b.Loop() {
			json.Marshal(v)
		}
	})
	b.Run("resultjson", func(b *testing.B) {
		for b.Loop() {
			Marshal(v, nil)
		}
	})
}
