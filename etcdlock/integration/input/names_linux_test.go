package input

import (
	"context"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/certtest"

	// The tests of this file replace net.DefaultResolver, so they are not parallel.

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// membersName is resolved only by the function testkit.ResolveWith.
const membersName = "members.test"

// The variable is read once per process.
func init() { os.Setenv("NO_PROXY", "*") }

// behindOneName starts a proxy to a member on one port of each of ips. It returns membersName with that port.
func behindOneName(t *testing.T, member string, ips ...string) (addr string, proxies []*testkit.Proxy) {
	port := "0"
	for _, ip := range ips {
		p, err := testkit.NewProxyAt(net.JoinHostPort(ip, port), member)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Close)
		_, port, _ = net.SplitHostPort(p.Addr)
		proxies = append(proxies, p)
	}
	return net.JoinHostPort(membersName, port), proxies
}

func mustOpen(t *testing.T, url string) *etcdlock.Driver {
	t.Helper()
	d, err := etcdlock.Open(t.Context(), url, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func warnsAboutEndpoints(t *testing.T, d *etcdlock.Driver) bool {
	return slices.ContainsFunc(d.Examine(t.Context(), time.Minute), func(f driver.Finding) bool {
		return f.Check == "endpoints" && f.Level == driver.Warning
	})
}

// The certificate is valid for the name, and for none of its addresses.
func TestEveryAddressOfANameIsUsed(t *testing.T) {
	cert, key := certtest.Files(t, t.TempDir(), membersName)
	cluster := etcdtest.Start(t, etcdtest.Options{TLS: &etcdtest.TLS{Cert: cert, Key: key}})
	ips := []string{"127.0.0.2", "127.0.0.3"}
	testkit.ResolveWith(t, func() []string { return ips })
	addr, proxies := behindOneName(t, cluster.Members[0].Addr, ips...)
	d := mustOpen(t, "etcds://"+addr+"?ca="+cert)
	if got, want := d.Store(), "etcd "+addr+" "; got != want {
		t.Errorf("Store returns %q, want %q: it must not depend on the addresses", got, want)
	}
	for i, silent := range proxies {
		silent.Block(testkit.Down, true)
		// gRPC abandons a silent connection after 13 s, which is too late for most leases.
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
		_, err := d.Inspect(ctx, "a")
		cancel()
		if err != nil {
			t.Fatalf("while %s does not respond: %v", ips[i], err)
		}
		silent.Block(testkit.Down, false)
		silent.Cut()
	}
}

func TestMembersAreFollowedToNewAddresses(t *testing.T) {
	member := etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr
	addr, proxies := behindOneName(t, member, "127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5", "127.0.0.6")
	var ips atomic.Value
	ips.Store([]string{"127.0.0.2", "127.0.0.3"})
	testkit.ResolveWith(t, func() []string { return ips.Load().([]string) })
	d := mustOpen(t, "etcd://"+addr)
	for i, next := range [][]string{{"127.0.0.4", "127.0.0.5"}, {"127.0.0.6"}} {
		ips.Store(next)
		proxies[2*i].Close()
		proxies[2*i+1].Close()
		testkit.Retry(t, testkit.Timeout, "a read from the new addresses", func() error {
			_, err := d.Inspect(t.Context(), "a")
			return err
		})
	}
}

// Some DNS servers return a few of a name's addresses, and others each time.
func TestChangingSubsetsOfAddressesCauseNoLoop(t *testing.T) {
	member := etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr
	ips := []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}
	addr, _ := behindOneName(t, member, ips...)
	var lookups atomic.Int64
	testkit.ResolveWith(t, func() []string { return ips[lookups.Add(1)%2:][:2] })
	d := mustOpen(t, "etcd://"+addr)
	time.Sleep(300 * time.Millisecond)
	if _, err := d.Inspect(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	if n := lookups.Load(); n > 4 {
		t.Errorf("%d lookups, although no connection has failed", n)
	}
}

// Open connects twice if it has a password, and has no time for two lookups of 5 s.
func TestOpenWithAPasswordWaitsForOneLookup(t *testing.T) {
	addr, _ := behindOneName(t, authCluster(t).Members[0].Addr, "127.0.0.2")
	var lookups atomic.Int64
	testkit.ResolveWith(t, func() []string {
		if lookups.Add(1) > 1 {
			<-t.Context().Done()
		}
		return []string{"127.0.0.2"}
	})
	mustOpen(t, "etcd://root:rootsecret@"+addr)
}

func TestNameWithoutAnAddressIsReported(t *testing.T) {
	testkit.ResolveWith(t, func() []string { return nil })
	_, err := etcdlock.Open(t.Context(), "etcd://"+membersName, nil)
	says(t, err, "lookup "+membersName, "no such host")
}

// If this fails because the client library uses every address, Open need not resolve names any more.
func TestCallersClientUsesOneAddressOfAName(t *testing.T) {
	ips := []string{"127.0.0.2", "127.0.0.3"}
	testkit.ResolveWith(t, func() []string { return ips })
	addr, proxies := behindOneName(t, etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr, ips...)
	var used [2]atomic.Bool
	for i, p := range proxies {
		p.Watch(nil, func(*testkit.Link, testkit.Direction, []byte) testkit.Action {
			used[i].Store(true)
			return testkit.Pass
		})
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"http://" + addr}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	d := etcdlock.New(client, nil)
	defer d.Close()
	if !warnsAboutEndpoints(t, d) {
		t.Error("Examine does not warn about the name")
	}
	if used[0].Load() && used[1].Load() {
		t.Error("the client library has connected to both addresses")
	}
	if warnsAboutEndpoints(t, mustOpen(t, "etcd://"+addr)) {
		t.Error("Examine warns about a driver from Open")
	}
}
