package zklock_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// TestPrivileges: a user needs privileges below the root and nowhere else, and learns what is missing.
func TestPrivileges(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	base := "/app-" + fresh()
	mine := zk.DigestACL(zk.PermAll, "me", "secret")
	nobody := zk.DigestACL(zk.PermAll, "nobody", "else")
	mk := func(path string, acl []zk.ACL) {
		t.Helper()
		if _, err := conn.Create(path, nil, 0, acl); err != nil {
			t.Fatal(err)
		}
	}
	mk(base, zk.WorldACL(zk.PermAll))
	mk(base+"/locks", mine)
	mk(base+"/shared", zk.WorldACL(zk.PermAll))
	mk(base+"/closed", nobody)
	if _, err := conn.SetACL(base, nobody, -1); err != nil {
		t.Fatal(err)
	}

	good := open(t, "zk://me:secret@"+server.Addr+base+"/locks", nil)
	for _, kind := range testkit.AllKinds {
		h, _ := acquire(t, good, request(kind, "a", time.Minute))
		if err := good.Renew(t.Context(), []driver.Hold{h})[0]; err != nil {
			t.Error(err)
		}
		if err := good.Release(t.Context(), h, driver.End{}); err != nil {
			t.Error(err)
		}
	}
	_, err := zklock.Open(t.Context(), "zk://"+server.Addr+base+"/locks", nil)
	wantIs(t, "another user's Open", err, zk.ErrNoAuth)

	shared := open(t, "zk://me:secret@"+server.Addr+base+"/shared", nil)
	acquire(t, shared, request(driver.Exclusive, "b", time.Minute))
	otherUser := open(t, "zk://"+server.Addr+base+"/shared", nil)
	_, err = try(t, otherUser, request(driver.Exclusive, "b", time.Minute))
	wantIs(t, "another user's Try", err, zk.ErrNoAuth, driver.ErrNotDone)
	_, err = otherUser.Inspect(t.Context(), "b")
	wantIs(t, "another user's Inspect", err, zk.ErrNoAuth)
	if err == nil || !strings.Contains(err.Error(), base+"/shared/b") || !strings.Contains(err.Error(), "no privilege") {
		t.Errorf("the error should say which privilege is missing: %v", err)
	}

	if err := conn.Delete(base+"/shared/b", -1); !errors.Is(err, zk.ErrNotEmpty) && !errors.Is(err, zk.ErrNoAuth) {
		t.Errorf("another user deletes a lock: %v", err)
	}
	for _, c := range []struct {
		url  string
		opts *zklock.Options
	}{{"?acl=open", nil}, {"", &zklock.Options{ACL: zk.WorldACL(zk.PermAll)}}} {
		name := fresh()
		acquire(t, open(t, "zk://me:secret@"+server.Addr+base+"/shared"+c.url, c.opts),
			request(driver.Exclusive, name, time.Minute))
		_, err = try(t, otherUser, request(driver.Exclusive, name, time.Minute))
		wantIs(t, "another user's Try of a lock that is open to the world", err, driver.ErrHeld)
	}

	_, err = zklock.Open(t.Context(), "zk://me:secret@"+server.Addr+base+"/closed", nil)
	wantIs(t, "Open where the privilege is missing", err, zk.ErrNoAuth)
	if err != nil && strings.Contains(err.Error(), "secret") {
		t.Errorf("the error shows the password: %v", err)
	}
	missing := open(t, "zk://me:secret@"+server.Addr+base+"/missing/root", nil)
	r := request(driver.Exclusive, "a", time.Minute)
	r.Wait = true
	_, err = try(t, missing, r)
	wantIs(t, "a root that may not be made", err, zk.ErrNoAuth, driver.ErrNotDone)
	if err == nil || !strings.Contains(err.Error(), base+"/missing") {
		t.Errorf("the error should name the node that could not be made: %v", err)
	}
}

// TestAuthSurvivesReconnect: credentials are given again on a new connection.
func TestAuthSurvivesReconnect(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	d := open(t, "zk://me:secret@"+p.Addr+"/"+fresh(),
		&zklock.Options{ACL: zk.AuthACL(zk.PermAll), SessionTimeout: 20 * time.Second})
	h, _ := acquire(t, d, request(driver.Exclusive, "a", time.Minute))
	if err := d.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
	p.Cut()
	testkit.Eventually(t, "a lock after the cut", func() bool {
		_, err := try(t, d, request(driver.Exclusive, "b", time.Minute))
		return err == nil
	})
}

// TestTLS talks to a server's secure port.
func TestTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	roots := certificate(t, filepath.Join(dir, "server.pem"))
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(addr)
	zktest.Start(t, zktest.Config{Lines: []string{
		"secureClientPort=" + port,
		"secureClientPortAddress=127.0.0.1",
		"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
		"ssl.keyStore.location=" + filepath.Join(dir, "server.pem"),
		"ssl.keyStore.type=PEM",
		"ssl.trustStore.location=" + filepath.Join(dir, "server.pem"),
		"ssl.trustStore.type=PEM",
		"ssl.clientAuth=none",
	}})
	d, err := zklock.Open(ctxFor(t, testTimeout), "zk://"+addr+"/locks", &zklock.Options{TLS: &tls.Config{RootCAs: roots}})
	if err != nil {
		t.Fatal(err)
	}
	byURL, err := zklock.Open(ctxFor(t, testTimeout), "zookeepers://"+addr+"/locks?ca="+filepath.Join(dir, "server.pem"),
		nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []*zklock.Driver{d, byURL} {
		locks := pawl.New(d)
		defer locks.Close()
		if err := locks.Mutex("a").Do(t.Context(), func(context.Context) error { return nil }); err != nil {
			t.Error(err)
		}
	}
	for what, open := range map[string]func() (*zklock.Driver, error){
		"a server that the system does not trust": func() (*zklock.Driver, error) {
			return zklock.Open(ctxFor(t, time.Second), "zookeepers://"+addr+"/locks", nil)
		},
		"a server that nobody vouches for": func() (*zklock.Driver, error) {
			return zklock.Open(ctxFor(t, time.Second), "zk://"+addr+"/locks",
				&zklock.Options{TLS: &tls.Config{RootCAs: x509.NewCertPool()}})
		},
	} {
		testkit.Eventually(t, what+" is refused for its certificate", func() bool { // a busy one is only late
			_, err := open()
			if err == nil {
				t.Fatalf("%s is trusted", what)
			}
			return strings.Contains(err.Error(), "certificate")
		})
	}
}

// certificate writes a key and a certificate for 127.0.0.1 to a file, and returns a pool that trusts it.
func certificate(t *testing.T, file string) *x509.CertPool {
	t.Helper()
	cert, key := certtest.New(t)
	if err := os.WriteFile(file, append(key, cert...), 0o600); err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(cert)
	return pool
}

// While credentials are rolled out, a waiter may be allowed to create its node but not to read the holder's. The client
// does not call Leave after ErrDenied.
func TestDeniedWaiterLeavesNoNode(t *testing.T) {
	t.Parallel()
	conn, name := connect(t, server.Addr, time.Minute), fresh()
	makePersistent(t, conn, "/locks", "/locks/"+name)
	holder := open(t, url("me:secret@"+server.Addr), nil)
	h, _ := acquire(t, holder, request(driver.Exclusive, name, time.Minute))
	_, err := try(t, open(t, url(server.Addr), nil), waiting(request(driver.Exclusive, name, time.Minute)))
	wantIs(t, "a waiter that cannot read the holder's node", err, driver.ErrDenied, zk.ErrNoAuth)
	release(t, holder, h)
	if left := childrenOf(t, conn, "/locks/"+name); len(left) > 0 {
		t.Errorf("%q blocks the name", left)
	}
}

func TestDeniedNameEndsNoListing(t *testing.T) {
	t.Parallel()
	root := "/" + fresh()
	anonymous := open(t, "zookeeper://"+server.Addr+root, nil)
	acquire(t, anonymous, request(driver.Exclusive, "zebra", time.Minute))
	acquire(t, open(t, "zookeeper://me:secret@"+server.Addr+root, nil), request(driver.Exclusive, "ant", time.Minute))
	testkit.ListsBeforeError(t, anonymous, "zebra")
}

func TestServerThatRequiresSASL(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{Java: []string{"-Dzookeeper.sessionRequireClientSASLAuth=true"},
		Lines: []string{"authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}})
	_, err := zklock.Open(ctxFor(t, testTimeout), url(s.Addr), nil)
	wantIs(t, "Open", err, driver.ErrDenied)
}
