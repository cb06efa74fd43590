//go:build unix

package kubernetes_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
)

var (
	server *kubetest.Server
	admin  *http.Client
)

func TestMain(m *testing.M) {
	var s testkit.Standalone
	code := 1
	if err := s.Try(func() { server = kubetest.Start(&s) }); err != nil {
		fmt.Println(err)
	} else {
		admin = server.Client(server.Token)
		code = m.Run()
	}
	s.Close()
	os.Exit(code)
}

const leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases"

var kinds = []driver.Kind{driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits, driver.Leader,
	driver.Once}

func openWith(t testing.TB, client *http.Client, o kubelock.Options) *kubelock.Driver {
	if o.Namespace == "" {
		o.Namespace = kubetest.Namespace
	}
	d, err := kubelock.New(client, server.URL, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func open(t testing.TB) driver.Driver { return openWith(t, admin, kubelock.Options{}) }

func TestConformance(t *testing.T) {
	drivertest.Run(t, drivertest.Harness{Open: open, Kinds: kinds, WriterFirst: true, Lost: true, Wanted: true,
		Together: 16, Stall: server.Freeze, Secrets: []string{server.Token, "wrong-token"},
		Denied: func(t testing.TB) driver.Driver {
			return openWith(t, server.Client("wrong-token"), kubelock.Options{})
		},
		Delete: func(t testing.TB, name string) {
			if _, err := server.Do(http.MethodDelete, leases+"/"+records.Key(name), "{}"); err != nil {
				t.Error(err)
			}
		}})
}

func TestClient(t *testing.T) {
	clienttest.Run(t, clienttest.Harness{Open: open, Kinds: kinds, Lost: true, Freeze: server.Freeze,
		FavorsNearClients: true,

		OpenProxied: func(t testing.TB) (driver.Driver, clienttest.Proxy) {
			p := testkit.StartProxy(t, strings.TrimPrefix(server.URL, "https://"))
			d, err := kubelock.New(server.Client(server.Token), "https://"+p.Addr, kubelock.Options{Namespace: kubetest.Namespace})
			if err != nil {
				t.Fatal(err)
			}
			return d, p
		},
		Kill: func(t testing.TB) func() {
			server.Kill()
			return func() { server.Restart(t) }
		}})
}
