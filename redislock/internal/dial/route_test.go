package dial

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

func abandonedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestSharedConnectionIsDistrustedIfThePoolOvertakesItByFar(t *testing.T) {
	for what, c := range map[string]struct {
		poolTakes, sharedTakesMore time.Duration
		distrusted                 bool
	}{
		"an old primary resumes":         {10 * time.Millisecond, time.Second, true},
		"a stall ends":                   {time.Second, 100 * time.Millisecond, false},
		"a handshake with a slow server": {time.Second, time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r router
			command := r.beginShared(abandonedContext())
			sent := driver.Now()
			time.Sleep(c.poolTakes)
			r.poolResponded(sent)
			time.Sleep(c.sharedTakesMore)
			r.endShared(command, nil)
			if got := r.wouldPool(wire.ForCommand); got != c.distrusted {
				t.Errorf("%s: commands take the pool: %v", what, got)
			}
		})
	}
}

func TestLateResponseOfOneNodeDoesNotHideASilentOne(t *testing.T) {
	var r router
	silent := r.beginShared(abandonedContext())
	r.endShared(r.beginShared(abandonedContext()), nil)
	if r.onlySlow() {
		t.Error("renewals stay on the shared connections beside a silent one")
	}
	r.endShared(silent, nil)
	if !r.onlySlow() {
		t.Error("renewals leave shared connections that all respond")
	}
}
