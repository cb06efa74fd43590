package statejson

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

func usualContents() state.Contents {
	hold := state.Hold{Kind: driver.Fair, ID: "a:1", Token: 2, Top: 3, Permits: 4, Until: 5, Since: 6, Kept: 7,
		Process: "p", Holder: driver.Holder{Label: "l", Host: "h", Note: "{n},[]", PID: 8}}
	waiter := state.Waiter{ID: "b:1", Process: "q", Kind: driver.Exclusive, Permits: 9, Grace: 10, At: 11}
	return state.Contents{Holds: []state.Hold{hold, {}}, Queue: []state.Waiter{waiter, {}}}
}

func TestUsualStateNeedsNoReflection(t *testing.T) {
	all := usualContents()
	for _, want := range []state.Contents{all, {Holds: all.Holds}, {Queue: all.Queue}, {}} {
		if got, ok := parseUsual(Encode(want)); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is parsed as %+v, %v", Encode(want), got, ok)
		}
	}
}

func wantSameAsJSON(t *testing.T, text string) {
	got, ok := parseUsual(text)
	if !ok {
		return
	}
	var want state.Contents
	if err := json.Unmarshal([]byte(text), &want); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("VIOLATION: %s is parsed as %+v, and by encoding/json as %+v, %v", text, got, want, err)
	}
}

func TestDamagedStateIsParsedAsJSONOrNotAtAll(t *testing.T) {
	text := WithReservation(Encode(usualContents()), 12)
	for i := range len(text) {
		wantSameAsJSON(t, text[:i])
		wantSameAsJSON(t, text[:i]+text[i+1:])
		for _, b := range []string{`"`, `\`, ",", ":", "{", "}", "[", "]", "0", "999", "-", ".", "e", " ", "\n", "\xff"} {
			wantSameAsJSON(t, text[:i]+b+text[i:])
			wantSameAsJSON(t, text[:i]+b+text[i+1:])
		}
	}
}

func FuzzParseUsual(f *testing.F) {
	f.Add(Encode(usualContents()))
	f.Add(`{"holds":[],"line":[{"at":9223372036854775808}]}`)
	f.Add(`{"holds":[{"kind":256,"value":"AA=="}],"later":[{}]}`)
	f.Fuzz(wantSameAsJSON)
}
