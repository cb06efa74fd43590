package resultjson

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"reflect"
	"testing"
)

// streamed has only the methods of encoding/json/v2, which encoding/json calls too.
type streamed struct{ cents int }

func (s streamed) MarshalJSONTo(e *jsontext.Encoder) error { return jsonv2.MarshalEncode(e, s.cents) }

func (s *streamed) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &s.cents)
}

type streamedByPointer struct{ cents int }

func (s *streamedByPointer) MarshalJSONTo(e *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(e, s.cents)
}

func (s *streamedByPointer) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &s.cents)
}

type appended struct{ code string }

func (a appended) AppendText(text []byte) ([]byte, error) { return append(text, a.code...), nil }

func (a *appended) UnmarshalText(text []byte) error {
	a.code = string(text)
	return nil
}

func wantKept[T any](t *testing.T, v T) {
	t.Helper()
	if err := Check[T](); err != nil {
		t.Errorf("%T is refused: %v", v, err)
	}
	if got := warnings(t, v); len(got) != 0 {
		t.Errorf("%T: warnings about %q", v, got)
	}
	var got T
	text, err := Marshal(v, nil)
	if err == nil {
		err = Unmarshal(text, &got)
	}
	if err != nil || !reflect.DeepEqual(got, v) {
		t.Errorf("VIOLATION: %s is decoded as %#v (%v), want %#v", text, got, err, v)
	}
}

func TestEveryKindOfMarshalerKeepsUnexportedFields(t *testing.T) {
	wantKept(t, streamed{42})
	wantKept(t, streamedByPointer{42})
	wantKept(t, struct{ Price streamedByPointer }{streamedByPointer{42}})
	wantKept(t, appended{"EUR"})
}

// fromStream keeps a json.Number of its own.
type fromStream struct{ N any }

func (f *fromStream) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	f.N = json.Number("7")
	return d.SkipValue()
}

func TestTypeThatDecodesItselfFromAStreamIsLeftAlone(t *testing.T) {
	wantSame(t, []struct {
		ID    any
		Value fromStream
	}{{id, fromStream{json.Number("7")}}})
}

// indirect decodes its number through an interface that points to it.
type indirect int64

func (n *indirect) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	var target any = (*int64)(n)
	return jsonv2.UnmarshalDecode(d, &target)
}

func TestInterfaceThatPointsToANumberIsKept(t *testing.T) { wantSame(t, indirect(id)) }

// branch omits its links, which a ring restores.
type branch struct {
	Name   string
	Parent *branch           `json:",omitempty"`
	Peers  []branch          `json:",omitempty"`
	ByName map[string]branch `json:",omitempty"`
}

func (b branch) MarshalJSON() ([]byte, error) { return json.Marshal(struct{ Name string }{b.Name}) }

// ring has a branch that leads back to itself through a pointer, a slice and a map.
type ring struct{ Branch *branch }

func newRing(name string) ring {
	b := &branch{Name: name, Peers: make([]branch, 1), ByName: map[string]branch{}}
	b.Parent, b.Peers[0].Peers, b.ByName[name] = b, b.Peers, branch{ByName: b.ByName}
	return ring{b}
}

func (r *ring) UnmarshalJSON(text []byte) error {
	var decoded struct{ Branch branch }
	err := json.Unmarshal(text, &decoded)
	*r = newRing(decoded.Branch.Name)
	return err
}

func TestCycleThatMethodsOmitAndRestoreIsKept(t *testing.T) { wantKept(t, newRing("a")) }
