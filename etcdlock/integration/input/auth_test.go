package input

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
)

func authCluster(t *testing.T, args ...string) *etcdtest.Cluster {
	t.Helper()
	c := etcdtest.Start(t, etcdtest.Options{Args: args})
	enableAuth(t, c)
	return c
}

func enableAuth(t *testing.T, c *etcdtest.Cluster) {
	t.Helper()
	raw := c.Client()
	ctx := t.Context()
	for _, err := range []error{
		second(raw.UserAdd(ctx, "root", "rootsecret")), second(raw.UserGrantRole(ctx, "root", "root")),
		second(raw.RoleAdd(ctx, "locker")),
		second(raw.RoleGrantPermission(ctx, "locker", "locks/", clientv3.GetPrefixRangeEnd("locks/"),
			clientv3.PermissionType(clientv3.PermReadWrite))),
		second(raw.RoleAdd(ctx, "reader")),
		second(raw.RoleGrantPermission(ctx, "reader", "locks/", clientv3.GetPrefixRangeEnd("locks/"),
			clientv3.PermissionType(clientv3.PermRead))),
		second(raw.UserAdd(ctx, "user", "usersecret")), second(raw.UserGrantRole(ctx, "user", "locker")),
		second(raw.UserAdd(ctx, "reader", "readersecret")), second(raw.UserGrantRole(ctx, "reader", "reader")),
		second(raw.AuthEnable(ctx)),
	} {
		if err != nil && !strings.Contains(err.Error(), "already exist") {
			t.Fatal(err)
		}
	}
}

func second[T any](_ T, err error) error { return err }

func TestAuth(t *testing.T) {
	t.Parallel()
	c := authCluster(t, "--auth-token-ttl=2")
	at := func(login, path string) string { return "etcd://" + login + c.Members[0].Addr + path }
	open := func(url string) error {
		d, err := etcdlock.Open(t.Context(), url, nil)
		if err == nil {
			d.Close()
		}
		return err
	}
	says(t, open(at("user:wrongsecret@", "/locks")), "wrong user name or password")
	says(t, open(at("nobody:usersecret@", "/locks")), "wrong user name or password")
	says(t, open(at("", "/locks")), "user name and password")
	says(t, open(at("user:usersecret@", "/other")), "lacks a permission")

	reader := suite.Open(t, at("reader:readersecret@", "/locks"), nil)
	p, _ := enter(t, reader, "x")
	_, err := p.Try(t.Context(), 1)
	says(t, err, "lacks a permission")
	if !errors.Is(err, driver.ErrNotDone) || !errors.Is(err, driver.ErrDenied) {
		t.Errorf("%v is not certain, or not a denial", err)
	}

	// A login lasts two seconds here; a wait and a hold last longer.
	a, b := pawl.New(suite.Open(t, at("user:usersecret@", "/locks"), nil)),
		pawl.New(suite.Open(t, at("user:usersecret@", "/locks"), nil))
	defer a.Close()
	defer b.Close()
	l, err := a.With(pawl.Options{TTL: 9 * time.Second}).Mutex("long").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	go func() {
		w, err := b.With(pawl.Options{TTL: 9 * time.Second}).Mutex("long").Lock(context.Background())
		got <- err
		w.Unlock()
	}()
	time.Sleep(7 * time.Second)
	if err := l.Err(); err != nil {
		t.Errorf("a lease after the login was over: %v", err)
	}
	if err := l.Unlock(); err != nil {
		t.Errorf("Unlock after the login was over: %v", err)
	}
	select {
	case err := <-got:
		if err != nil {
			t.Errorf("a wait for longer than the login: %v", err)
		}
	case <-time.After(testTimeout):
		t.Error("a waiter whose login was over was not woken")
	}
}

// A waiter whose permission is taken away, and with it its watch, learns of it.
func TestWaiterLearnsOfARevokedPermission(t *testing.T) {
	t.Parallel()
	c := authCluster(t)
	root, err := clientv3.New(clientv3.Config{Endpoints: []string{c.Members[0].Addr}, Username: "root",
		Password: "rootsecret", Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	url := "etcd://user:usersecret@" + c.Members[0].Addr + "/locks"
	const ttl = 20 * time.Second
	a, b := pawl.New(suite.Open(t, url, nil)).With(pawl.Options{TTL: ttl}),
		pawl.New(suite.Open(t, url, nil)).With(pawl.Options{TTL: ttl})
	defer a.Close()
	defer b.Close()
	l, err := a.Mutex("taken").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	go func() {
		w, err := b.Mutex("taken").Lock(context.Background())
		got <- err
		w.Unlock()
	}()
	for end := time.Now().Add(testTimeout); ; time.Sleep(10 * time.Millisecond) {
		r, err := root.Get(t.Context(), "locks/taken/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil {
			t.Fatal(err)
		}
		if r.Count == 2 {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("%d contenders", r.Count)
		}
	}
	if _, err := root.UserRevokeRole(t.Context(), "user", "locker"); err != nil {
		t.Fatal(err)
	}
	_, err = a.Mutex("other").TryLock(t.Context())
	says(t, err, "lacks a permission")
	select {
	case err := <-got:
		if !errors.Is(err, pawl.ErrDenied) {
			t.Errorf("the waiter got: %v", err)
		}
	case <-time.After(testTimeout):
		t.Error("the waiter was not notified")
	}
	if _, err := root.UserGrantRole(t.Context(), "user", "locker"); err != nil {
		t.Fatal(err)
	}
	if err := l.Unlock(); err != nil {
		t.Fatal(err)
	}
}
