package debian

import (
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func startGRPCProxy(t *testing.T, c *etcdtest.Cluster) (addr string) {
	t.Helper()
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	p, err := testkit.Start(exec.Command("etcd", "grpc-proxy", "start", "--endpoints="+c.Members[0].Addr,
		"--listen-addr="+addr, "--advertise-client-url="+addr, "--data-dir="+dir), filepath.Join(dir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	if err := p.Await(func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return addr
}

// The proxy numbers watches itself. Each waiter must be notified of its own predecessor's release, without polling.
func TestHandoverBehindTheGRPCProxy(t *testing.T) {
	t.Parallel()
	url := "etcd://" + startGRPCProxy(t, etcdtest.Start(t, etcdtest.Options{Debian: true}))
	holder, d := suite.Open(t, url, nil), suite.Open(t, url, nil)
	const n = 5
	var holds [n]driver.Hold
	var waiters [n]driver.Place
	var changed [n]chan struct{}
	await := func(i int) {
		t.Helper()
		select {
		case <-changed[i]:
		case <-time.After(30 * time.Second):
			t.Fatalf("waiter %d is not notified", i)
		}
	}
	for i := range n {
		changed[i] = make(chan struct{}, 100)
		r := driver.Request{Hold: driver.Hold{Kind: driver.Exclusive, Name: fmt.Sprint("lock", i), ID: driverkit.NewResultID(),
			Permits: 1, TTL: 5 * time.Minute}, Wait: true, Notify: func(driver.Signal) {}}
		holds[i] = r.Hold
		p, err := holder.Enter(t.Context(), r)
		if err == nil {
			_, err = p.Try(t.Context(), 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		r.ID, r.Notify = driverkit.NewResultID(), func(driver.Signal) { changed[i] <- struct{}{} }
		if waiters[i], err = d.Enter(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		if _, err := waiters[i].Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("%sTry beside a holder: %v", testkit.ViolationIf(err == nil), err)
		}
	}
	for i := range n {
		await(i) // its watch is live
	}
	for i := range n {
		for range 2 { // the proxy would delay a second keepalive on one stream by a third of the TTL
			if err := holder.Renew(t.Context(), holds[i:i+1])[0]; err != nil {
				t.Fatal(err)
			}
		}
		if err := holder.Release(t.Context(), holds[i], driver.End{}); err != nil {
			t.Fatal(err)
		}
		await(i)
		if _, err := waiters[i].Try(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
	}
}
