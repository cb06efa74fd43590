package zklock_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestClient(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{})
	openAt := func(t testing.TB, addr string) driver.Driver {
		opts := &zklock.Options{SessionTimeout: session}
		if strings.Contains(t.Name(), "/renewal/") { // A short session would cut the TTL that these cases choose.
			opts = nil
		}
		return open(t, "zookeeper://"+addr+"/clients", opts)
	}
	clienttest.Run(t, clienttest.Harness{
		Open:   func(t testing.TB) driver.Driver { return openAt(t, s.Addr) },
		Kinds:  testkit.AllKinds,
		MinTTL: time.Second,
		OpenProxied: func(t testing.TB) (driver.Driver, clienttest.Proxy) {
			p := testkit.StartProxy(t, s.Addr)
			return openAt(t, p.Addr), p
		},
		Freeze: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
		Kill: func(t testing.TB) func() {
			s.Kill()
			return sync.OnceFunc(func() {
				if err := s.Restart(); err != nil {
					t.Error(err)
				}
			})
		},
	})
}
