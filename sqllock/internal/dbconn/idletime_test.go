package dbconn

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleConnectionStaysUntilTheNextRenewal(t *testing.T) {
	for ttl, wantIdleTime := range map[time.Duration]time.Duration{30 * time.Second: time.Minute, time.Hour: 30 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			o := slowPool(t, 2, 0)
			idleTime := NewIdleTime(o.db, time.Minute)
			idleTime.Cover(ttl)
			idleTime.Cover(time.Second)
			connect(t, o, time.Second).Close()

			time.Sleep(wantIdleTime - time.Second)
			before := o.db.Stats().Idle
			time.Sleep(3 * time.Second)
			if after := o.db.Stats().Idle; before != 1 || after != 0 {
				t.Errorf("with a TTL of %v, %d connections are idle just before %v, and %d after it", ttl, before, wantIdleTime, after)
			}
		})
	}
}
