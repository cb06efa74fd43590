package sqllock

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// A waiter that joins after the heartbeats were read is not removed with the dead ones.
func TestUnknownProcessIsAlive(t *testing.T) {
	snap := snapshot{alive: map[string]bool{"alive": true, "dead": false}}
	var r record
	for _, p := range []string{"alive", "dead", "joined later"} {
		r.Queue = append(r.Queue, state.Waiter{ID: p, Process: p})
	}
	r.RemoveDeadWaiters(snap.isAlive)
	if len(r.Queue) != 2 || r.Position("dead") >= 0 {
		t.Errorf("queue: %+v", r.Queue)
	}
}

// Statements put the column state together from parts, and compare parts of it. Those must be what Encode writes.
func TestPartsOfTheStateAgreeWithItsEncoding(t *testing.T) {
	texts := []string{"", "a:1", "é\u2028😀", "\xff", `,"token":1,"permits":2,"until":3,"since":4`}
	for c := range rune(128) {
		texts = append(texts, string(c))
	}
	for _, text := range texts {
		h := state.Hold{Kind: driver.Exclusive, ID: text, Token: 11, Top: 22, Permits: 1, Until: 33, Since: 44}
		h.Note = text
		var r record
		r.Holds = []state.Hold{h}
		head, middle, tail := acquisition{record: &r}.cutState()
		joined := strings.Join([]string{head, `11,"top":22`, middle, `33,"since":44`, tail}, "")
		if want := statejson.Encode(r.Contents); joined != want {
			t.Errorf("the parts make %s, want %s", joined, want)
		}
		if got := string(statejson.EncodeHead(h.Kind, h.ID)); got != head {
			t.Errorf("the head is %s, want %s", got, head)
		}
	}
}
