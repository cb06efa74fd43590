package sqllock

import (
	"context"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// A write that is based on an estimate of the server's clock is applied only if the estimate was right, in every form
// of the statement. Otherwise a hold could expire on the server before its holder stops.
func TestWriteOutsideItsWindow(t *testing.T) {
	t.Parallel()
	for _, s := range []*sqltest.Server{sqltest.StartPostgres(t), sqltest.StartMariaDB(t)} {
		d, err := Open(t.Context(), s.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		revisions := make(map[string]int64)
		swap := func(w window, notifications []state.Notification, names ...string) (written int) {
			var writes []*write
			for _, name := range names {
				r := &record{Record: state.Record{Name: name, Notifications: notifications}, rev: newRevision()}
				writes = append(writes, &write{record: r, previous: revisions[name], state: "{}"})
			}
			if err := d.withConn(t.Context(), "swap", time.Minute, func(ctx context.Context, c *conn) error {
				c.dialect.swap(ctx, c, writes, w)
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			for _, r := range writes {
				if r.result.outcome == applied {
					revisions[r.Name] = r.rev
					written++
				} else if r.result.outcome != conflict {
					t.Fatal(r.result.err)
				}
			}
			return written
		}
		now, hour := time.Now().UnixMicro(), time.Hour.Microseconds()
		var notifications []state.Notification
		for _, process := range []string{"a", "b", "c"} { // The first round inserts, the others update.
			for _, names := range [][]string{{"x"}, {"y", "z"}} {
				for _, wrong := range []window{{now - hour, now - 1}, {now + hour, now + 2*hour}} {
					if swap(wrong, notifications, names...) > 0 {
						t.Errorf("VIOLATION: %v wrote %q outside the window", d.kind, names)
					}
				}
				if n := swap(window{now, now + hour}, notifications, names...); n != len(names) {
					t.Errorf("%v wrote %d of %q within the window", d.kind, n, names)
				}
			}
			notifications = append(notifications, state.Notification{Process: process, ID: "1", Signal: driver.Changed})
		}
		revisions["y"]++ // Stale.
		stale := revisions["y"]
		if n := swap(window{now, now + hour}, nil, "x", "y", "z", "new"); n != 3 || revisions["y"] != stale {
			t.Errorf("VIOLATION: %v reports %d of 4 rows as written, and one was stale", d.kind, n)
		}
	}
}
