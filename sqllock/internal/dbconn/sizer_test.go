package dbconn

import (
	"database/sql"
	"testing"
	"testing/synctest"
	"time"
)

func TestDriverUsesFewerConnectionsWhileTheServerIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 8
		o := slowPool(t, size, 0)
		s := NewSizer(o.db)
		defer s.Stop()
		want := func(when string, usable, idle int) {
			t.Helper()
			var burst []*sql.Conn
			for range size {
				burst = append(burst, connect(t, o, time.Second))
			}
			for _, conn := range burst {
				conn.Close()
			}
			if u, i := s.Usable(size), o.db.Stats().Idle; u != usable || i != idle {
				t.Errorf("%s, %d are usable and %d stay idle, want %d and %d", when, u, i, usable, idle)
			}
		}

		want("at first", size, size)
		s.Observe(errFull)
		want("after a refusal", leastUsed, keptIdle)
		time.Sleep(fullFor)
		synctest.Wait()
		want("later", size, size)
	})
}
