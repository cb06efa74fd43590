package zklock_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestBadURLs(t *testing.T) {
	t.Parallel()
	for _, u := range []string{"", "zookeeper", "redis://h", "zookeeper://", "zookeeper:///locks", "zk://h:port",
		"zk://h:1,", "zk://user@h", "zk://hunter2:s%zz@h", "zk://h/a//b", "zk://h/../x", "zk://h/a%00",
		"zk://h/zookeeper", "zk://h/locks?tiemout=1s", "zk://h?timeout=soon", "zk://h?timeout=-1s",
		"zk://user:hunter2@h?x=1", "zk://user:hunter2@h/a/./b"} {
		d, err := zklock.Open(t.Context(), u, nil)
		if err == nil {
			d.Close()
			t.Errorf("%q should be refused", u)
			continue
		}
		wantIs(t, u, err, driver.ErrInvalid)
		if strings.Contains(err.Error(), "hunter2") {
			t.Errorf("the error shows the password: %v", err)
		}
	}
}

func TestBadOptions(t *testing.T) {
	t.Parallel()
	for _, session := range []time.Duration{-1, 30} {
		_, err := zklock.Open(t.Context(), url(server.Addr), &zklock.Options{SessionTimeout: session})
		wantIs(t, "a session timeout of "+session.String(), err, driver.ErrInvalid)
	}
}

// Open and Lock are bounded by their contexts, and say what is wrong with each server.
func TestUnreachableServersAreDiagnosed(t *testing.T) {
	t.Parallel()
	closed, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	begin := time.Now()
	d, err := zklock.Open(ctxFor(t, 500*time.Millisecond),
		"zk://user:hunter2@"+closed+","+silent.Addr().String()+"/locks", nil)
	if err == nil {
		d.Close()
		t.Fatal("Open of nothing succeeds")
	}
	if took := time.Since(begin); took > 5*time.Second {
		t.Errorf("Open took %v with a context of 500 ms", took)
	}
	wantIs(t, "Open", err, context.DeadlineExceeded)
	for _, want := range []string{closed, "refused", silent.Addr().String(), "did not respond"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error should say %q: %v", want, err)
		}
	}
	if strings.Contains(err.Error(), "hunter2") {
		t.Errorf("the error shows the password: %v", err)
	}

	p := proxied(t)
	locks := client(t, p.Addr, 20*time.Second)
	p.Refuse(true)
	p.Cut()
	begin = time.Now()
	_, err = locks.Mutex(fresh()).Lock(ctxFor(t, 300*time.Millisecond))
	if err == nil || time.Since(begin) > 5*time.Second {
		t.Errorf("Lock on an ensemble that went away: %v after %v", err, time.Since(begin))
	}
}

// TestStore is the same for whoever names the same servers and root, in whatever order, and has no password.
func TestStore(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	a := open(t, "zk://user:geheim@"+server.Addr+","+p.Addr+"/locks", nil)
	b := open(t, "zookeeper://"+p.Addr+","+server.Addr+"/locks/", nil)
	c := open(t, "zk://"+server.Addr+","+p.Addr, nil)
	if a.Store() != b.Store() || a.Store() == c.Store() || strings.Contains(a.Store(), "geheim") {
		t.Errorf("two drivers of one ensemble call it %q and %q, one of another root %q", a.Store(), b.Store(), c.Store())
	}
}

func TestOpenNamesTheConnectionLimit(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{Lines: []string{"maxClientCnxns=1"}})
	open(t, url(s.Addr), nil)
	_, err := zklock.Open(ctxFor(t, time.Second), url(s.Addr), nil)
	if err == nil || !strings.Contains(err.Error(), "maxClientCnxns") {
		t.Errorf("got %v, want an error that names the limit", err)
	}
}
