package server_test

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// The client's promises, with each client on a pool of its own, as another process would have it.
func TestClient(t *testing.T) { on(t, testClient) }

func testClient(t *testing.T, s product) {
	clienttest.Run(t, clienttest.Harness{
		Open:  func(t testing.TB) driver.Driver { return s.open(t) },
		Kinds: testkit.AllKinds,

		OpenProxied: func(t testing.TB) (driver.Driver, clienttest.Proxy) {
			p := testkit.StartProxy(t, s.Addr)
			d, err := sqllock.Open(t.Context(), strings.Replace(s.URL, s.Addr, p.Addr, 1), &sqllock.Options{Table: s.table})
			if err != nil {
				t.Fatal(err)
			}
			return d, p
		},
		Freeze: func(t testing.TB) func() {
			s.Stop()
			return s.Cont
		},
		Kill: func(t testing.TB) func() {
			s.Kill()
			return s.Restart
		},
	})
}
