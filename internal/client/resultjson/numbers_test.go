package resultjson

import (
	"encoding/json"
	"math"
	"reflect"
	"testing"
)

const id = int64(1<<62 + 1)

func wantSame[T any](t *testing.T, v T) {
	t.Helper()
	text, err := json.Marshal(v)
	var got T
	if err == nil {
		err = Unmarshal(text, &got)
	}
	if err != nil || !reflect.DeepEqual(got, v) {
		t.Errorf("VIOLATION: %s is decoded as %#v (%v), want %#v", text, got, err, v)
	}
}

func TestIntegersKeepTheirDigits(t *testing.T) {
	type embedded struct{ ID any }
	type named any
	wantSame[any](t, id)
	wantSame(t, []named{id, []any{id}})
	wantSame(t, []any{-id, uint64(math.MaxUint64), json.Number("123456789012345678901234567891")})
	wantSame(t, map[string]any{"order": map[string]any{"ids": []any{id, nil, "1234567890123456789"}}})
	wantSame(t, map[int64]*embedded{id: {id}, 1: nil})
	wantSame(t, map[string][1]embedded{"a": {{id}}})
	wantSame(t, struct {
		embedded
		Typed  int64
		Number json.Number
	}{embedded{id}, id, "7"})
}

func TestDecimalsKeepTheirDigits(t *testing.T) {
	wantSame[any](t, json.Number("123456789.123456789012"))
	wantSame[any](t, json.Number("1.00000000000000000001e5"))
}

func TestFloatsStayFloats(t *testing.T) {
	wantSame(t, []any{id, 0.0, 7.0, -1.5, 0.1 + 0.2, float64(1 << 53), float64(1 << 62), 1.2345678901234567e18, 1e20, 1e21, 1e-7})
}

// selfDecoded keeps a json.Number of its own.
type selfDecoded struct{ N any }

func (s *selfDecoded) UnmarshalJSON([]byte) error {
	s.N = json.Number("7")
	return nil
}

// fromText refers to data that other goroutines may read.
type fromText struct{ Shared map[string]any }

func (fromText) MarshalText() ([]byte, error) { return []byte("EUR"), nil }

func (f *fromText) UnmarshalText([]byte) error {
	f.Shared = map[string]any{"digits": json.Number("2")}
	return nil
}

func TestTypeThatDecodesItselfIsLeftAlone(t *testing.T) {
	own := selfDecoded{json.Number("7")}
	wantSame(t, struct {
		ID    any
		Value selfDecoded
		ByKey map[string]*selfDecoded
		Text  fromText
	}{id, own, map[string]*selfDecoded{"a": &own}, fromText{map[string]any{"digits": json.Number("2")}}})
}

func TestTextAfterALongNumberIsAnError(t *testing.T) {
	var v any
	if err := Unmarshal([]byte(`1000000000000001001{"last":1}`), &v); err == nil {
		t.Errorf("decoded as %v", v)
	}
}

func TestNumberInAnInterfaceWithMethodsIsAnError(t *testing.T) {
	var v []error
	if err := Unmarshal([]byte(`[1000000000000001001]`), &v); err == nil {
		t.Errorf("decoded as %v", v)
	}
}

func TestNumbersBeyondTheRangeOfAFloatAreKept(t *testing.T) {
	wantSame(t, []any{id, json.Number("1e400"), json.Number("1e-400"), json.Number("1e-9999999")})
}

func TestOnlyALongNumberNeedsTheSlowerDecoder(t *testing.T) {
	for text, want := range map[string]bool{
		`123456789012345`:                false,
		`[12345678,12345678]`:            false,
		`"a_name_of_more_than_15_bytes"`: false,
		`1234567890123456`:               true,
		`{"amount":12345678.12345678}`:   true,
	} {
		if got := hasLongNumber([]byte(text)); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
