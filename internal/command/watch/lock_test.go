package watch

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// The polls of a large backend reach a lock only now and then.
func TestEndBetweenDistantReads(t *testing.T) {
	seen := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	const s = time.Second
	for _, c := range []struct {
		age, gap time.Duration // of the hold at its last read, and until the next
		unseen   bool
		end      string
	}{{0, 3 * s, false, "expired"}, {0, 5 * s, true, "ended"}, {60 * s, 5 * s, false, "ended"}, {60 * s, 30 * s, true, "ended"}} {
		overdue := Hold{Holder: pawl.Holder{Since: seen.Add(-c.age), Remaining: s}, Until: seen.Add(s), maxRemaining: 30 * s}
		p := new(Backend).pastOf(&Lock{Seen: seen}, &overdue, nil, seen.Add(c.gap))
		if p.Unseen != c.unseen || p.End != c.end {
			t.Errorf("%+v: got %+v", c, p)
		}
	}
}
