// Package input tests what pawl says when a cluster cannot be used, or not in this way.
package input

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
)

const testTimeout = 20 * time.Second

func enter(t *testing.T, d driver.Driver, name string) (driver.Place, driver.Request) {
	t.Helper()
	r := driver.Request{Hold: driver.Hold{Kind: driver.Exclusive, Name: name,
		ID: "11111111-2222-4333-8444-555555555555:" + fmt.Sprint(time.Now().UnixNano()), Permits: 1,
		TTL: 10 * time.Second},
		Notify: func(driver.Signal) {}}
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return p, r
}

// says wants an error that is certain, has all of these words, and none of the secrets.
func says(t *testing.T, err error, words ...string) {
	t.Helper()
	if err == nil {
		t.Errorf("no error; wanted one with %q", words)
		return
	}
	t.Log(err)
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%q does not say %q", err, w)
		}
	}
	if strings.Contains(err.Error(), "secret") {
		t.Errorf("%q has the password", err)
	}
}

// The key "orders/17" of an application looks like that of a mutex "orders" with the lease 0x17.
func TestKeyOfAnApplicationIsKept(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw, d := c.Client(), suite.Open(t, "etcd://"+c.Members[0].Addr, nil)
	lease, err := raw.Grant(t.Context(), 600)
	if err != nil {
		t.Fatal(err)
	}
	forceRelease := func(name string, end driver.End) error {
		r, err := d.Inspect(t.Context(), name)
		if err != nil || len(r.Holds) != 1 {
			t.Fatalf("Inspect: got %+v, %v, want one holder", r, err)
		}
		return d.Release(t.Context(), r.Holds[0].Hold, end)
	}

	for _, value := range []string{"precious", "", `{"id":"17"}`} {
		for _, id := range []clientv3.LeaseID{clientv3.NoLease, lease.ID} {
			if _, err := raw.Put(t.Context(), "orders/17", value, clientv3.WithLease(id)); err != nil {
				t.Fatal(err)
			}
			says(t, forceRelease("orders", driver.End{Keep: time.Second}), "orders/17", "etcdctl del")
			says(t, forceRelease("orders", driver.End{}), "orders/17", "etcdctl del")
			got, err := raw.Get(t.Context(), "orders/17")
			if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value || got.Kvs[0].Lease != int64(id) {
				t.Errorf("VIOLATION: the application's key is now %v, %v", got, err)
			}
		}
	}

	session, err := concurrency.NewSession(raw)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	err = errors.Join(concurrency.NewMutex(session, "mutex").Lock(t.Context()),
		concurrency.NewElection(session, "election").Campaign(t.Context(), "web-1"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"mutex", "election"} {
		if err := forceRelease(name, driver.End{}); err != nil {
			t.Errorf("a force-release of concurrency's %s: %v", name, err)
		}
	}
}
