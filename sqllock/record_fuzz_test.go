package sqllock

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// Whatever somebody writes into the row of a name is a record that can be worked with, or an error.
func FuzzRow(f *testing.F) {
	f.Add(int64(1), int64(0), int64(7),
		`{"holds":[{"kind":1,"id":"a:1","token":7,"top":7,"permits":1,"until":99}],`+
			`"line":[{"id":"b:1","process":"p","kind":1}]}`)
	f.Add(int64(5), int64(-3), int64(-7),
		`{"holds":[{"kind":200,"permits":-9223372036854775808,"until":9223372036854775807,`+
			`"token":9223372036854775807}]}`)
	f.Add(int64(255), int64(1<<62), int64(1<<62),
		`{"line":[{"kind":5,"permits":9223372036854775807},{"kind":5,"permits":9223372036854775807,`+
			`"turn":9223372036854775807,"at":1}]}`)
	f.Fuzz(func(t *testing.T, kind, limit, last int64, contents string) {
		for _, k := range []driver.Kind{driver.Exclusive, driver.Write, driver.Permits, driver.Once} {
			r := &record{}
			r.Name, r.Kind, r.Limit, r.Last = "x", driver.Kind(kind), int(limit), last
			if r.decode(contents) != nil {
				return
			}
			s := state.Step{Moment: state.Moment{Now: 50, Wall: 50}, Process: "me", Alive: func(string) bool {
				return true
			}}
			h := driver.Hold{Kind: k, Name: "x", ID: "c:1", Permits: 1, TTL: time.Second}
			if _, err := r.Try(s, driver.Request{Hold: h, Limit: 3, Wait: true}, 1, time.Second); err == nil {
				r.Raise(s, h, last)
				r.Release(s, h, driver.End{Keep: time.Second})
			}
			r.Resize(s, 2)
			r.Leave(s, h.ID)
			shown := r.Describe(s.Moment, "x")
			for _, h := range shown.Holds {
				_ = h.Kind.String()
			}
			if statejson.Encode(r.Contents) == "" {
				t.Error("a record that cannot be written")
			}
		}
	})
}
