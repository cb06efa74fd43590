package resultjson

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"
)

func TestStringKeepsItsBytes(t *testing.T) {
	type document struct {
		Text   text
		ByName map[string]*string
		Data   any
		Quoted string `json:",string"`
		Level  ownText
	}
	r := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		s := ""
		for range r.IntN(6) {
			s += pick(r, "a", `\`, `"`, `udce9`, `\udce9`, `\ud83d`, "\x00", "<", "é", "😀", "\ufffd", "\xe9", "\x80", "\xed\xb3\xa9")
		}
		want := document{text(s), map[string]*string{s: &s, "nil": nil}, map[string]any{s: []any{s, id}}, "a", "b"}
		var got document
		stored, err := Marshal(want, ignoreWarning)
		if err == nil {
			err = Unmarshal(stored, &got)
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("VIOLATION: %q is stored as %s, and decoded as %#v, %v", s, stored, got, err)
		}
	}
}

// ownText is a string with its own methods.
type ownText string

func (o ownText) MarshalText() ([]byte, error) { return []byte("+" + o), nil }

func (o *ownText) UnmarshalText(text []byte) error {
	*o = ownText(text[1:])
	return nil
}

func TestStringOfAnotherTypeIsLeftToPackageJSON(t *testing.T) {
	var got struct {
		Text  string
		Bytes []byte
	}
	err := Unmarshal([]byte(`{"Text": "\udce9", "Bytes": "YQ=="}`), &got)
	if err != nil || got.Text != "\xe9" || string(got.Bytes) != "a" {
		t.Errorf("VIOLATION: got %q, %v", got, err)
	}
}

func TestMethodEncodesItsOwnString(t *testing.T) {
	stored, err := encodeWithBytes(ownText("\xe9"))
	if err != nil || string(stored) != "\"+\ufffd\"" {
		t.Errorf("got %s, %v", stored, err)
	}
}

// The latest release decodes with package json.
func TestEscapedByteIsJSON(t *testing.T) {
	var got string
	stored, err := Marshal("caf\xe9", ignoreWarning)
	if err == nil {
		err = json.Unmarshal(stored, &got)
	}
	if err != nil || string(stored) != `"caf\udce9"` || got != "caf\ufffd" {
		t.Errorf("%s is decoded as %q, %v", stored, got, err)
	}
}

func TestStringsOfOtherEncodersAreRead(t *testing.T) {
	var got []string
	err := Unmarshal([]byte(`["caf\ufffd", "\ud83d\udc80", "\uD83D\udc80", "\\udc80", "\udc80"]`), &got)
	if want := []string{"caf\ufffd", "💀", "💀", `\udc80`, "\x80"}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("VIOLATION: got %q, %v, want %q", got, err, want)
	}
}

func TestOtherValueForAStringIsLeftToPackageJSON(t *testing.T) {
	var got []string
	if err := Unmarshal([]byte(`["\udce9", null]`), &got); err != nil || !reflect.DeepEqual(got, []string{"\xe9", ""}) {
		t.Errorf("VIOLATION: null is decoded as %q, %v", got, err)
	}
	for _, text := range []string{`["\udce9", 123]`, `["\udce9", "cut`} {
		if err := Unmarshal([]byte(text), &got); err == nil {
			t.Errorf("VIOLATION: %s is decoded as %q", text, got)
		}
	}
}

func TestOnlyAnEscapedByteNeedsTheSlowerDecoder(t *testing.T) {
	for text, want := range map[string]bool{`"\ud83d\udc80"`: false, `"\\udc80"`: false, `"\udc80"`: true} {
		if got := hasEscapedBytes([]byte(text)); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
