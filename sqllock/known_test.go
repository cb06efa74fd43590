package sqllock

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// A write on a guess of the server's clock counts only if the guess was right, however many are to be told of it. Else
// a hold could end in the store before its holder stops.
func TestWrongGuessWritesNothing(t *testing.T) {
	for _, s := range []*sqltest.Server{sqltest.StartPostgres(t), sqltest.StartMariaDB(t)} {
		d, err := Open(t.Context(), s.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		r := &record{Record: state.Record{Name: "x"}}
		save := func(guess window) bool {
			w := r.write(1)
			written, _, err := d.sql.save(t.Context(), []write{w}, guess)
			if err != nil {
				t.Fatal(err)
			}
			if written["x"] {
				r.rev = w.rev
			}
			return written["x"]
		}
		save(window{})
		now, hour := time.Now().UnixMicro(), time.Hour.Microseconds()
		for _, process := range []string{"a", "b", "c"} {
			if wrong, right := save(window{now - hour, now - 1}), save(window{now, now + hour}); wrong || !right {
				t.Errorf("%v, %d to tell: written on a wrong guess: %v, on a right one: %v", d.kind, len(r.Notifications),
					wrong, right)
			}
			r.Notifications = append(r.Notifications, state.Notification{Process: process, ID: process + ":1", Signal: driver.Changed})
		}
	}
}
