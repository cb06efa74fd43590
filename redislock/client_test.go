package redislock_test

import (
	"sync"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

func TestClient(t *testing.T) {
	t.Parallel()
	s := locktest.Durable(t)
	clienttest.Run(t, clienttest.Harness{
		Open:  func(t testing.TB) driver.Driver { return locktest.Open(t, s.URL, nil) },
		Kinds: testkit.AllKinds,

		OpenProxied: func(t testing.TB) (driver.Driver, clienttest.Proxy) {
			p := testkit.StartProxy(t, s.Addr)
			return locktest.Open(t, "redis://"+p.Addr, nil), p
		},
		Freeze: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
		Kill: func(testing.TB) func() {
			s.Kill()
			return sync.OnceFunc(s.Restart)
		},
	})
}
