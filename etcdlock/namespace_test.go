package etcdlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/namespace"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

type tracingKV struct{ clientv3.KV }

func TestClientWithANamespace(t *testing.T) {
	t.Parallel()
	cli := etcdtest.Start(t, etcdtest.Options{}).Client()
	cli.KV = tracingKV{namespace.NewKV(namespace.NewKV(cli.KV, "org/"), "team/")}
	cli.Watcher, cli.Lease = namespace.NewWatcher(cli.Watcher, "org/team/"), namespace.NewLease(cli.Lease, "org/team/")
	session, err := concurrency.NewSession(cli)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	if err := concurrency.NewMutex(session, "job").Lock(t.Context()); err != nil {
		t.Fatal(err)
	}

	for _, prefix := range []string{"", "team/"} {
		d := etcdlock.New(cli, &etcdlock.Options{Prefix: prefix})
		locks := pawl.New(d)
		defer locks.Close()
		_, lockErr := locks.Mutex("job").TryLock(t.Context())
		_, onceErr := pawl.Once(t.Context(), locks, "invoice:1", time.Hour, returning("acme"))
		_, inspectErr := locks.Inspect(t.Context(), "job")
		for _, err := range []error{lockErr, onceErr, inspectErr} {
			if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), `"org/team/"`) {
				t.Errorf("%sprefix %q: got %v, want a refusal that names the namespace",
					testkit.ViolationIf(err == nil), prefix, err)
			}
		}
		if found := d.Examine(t.Context(), time.Minute); len(found) != 1 || found[0].Level != driver.Failure {
			t.Errorf("prefix %q: Examine finds %+v", prefix, found)
		}
	}

	locks := pawl.New(etcdlock.New(cli, &etcdlock.Options{Prefix: "org/team/"}))
	defer locks.Close()
	if _, err := locks.Mutex("job").TryLock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("%sTryLock beside a concurrency.Mutex on the same client: %v", testkit.ViolationIf(err == nil), err)
	}
}

func returning(s string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return s, nil }
}

// The test follows both remedies of the refusal.
func TestTenantsInNamespaces(t *testing.T) {
	t.Parallel()
	cluster := etcdtest.Start(t, etcdtest.Options{})
	once := func(d *etcdlock.Driver, value, want string) {
		t.Helper()
		locks := pawl.New(d)
		defer locks.Close()
		if got, err := pawl.Once(t.Context(), locks, "invoice:1", time.Hour, returning(value)); got != want || err != nil {
			t.Errorf("%sgot %q, %v, want %q", testkit.ViolationIf(err == nil), got, err, want)
		}
	}
	once(etcdlock.New(cluster.Client(), nil), "earlier", "earlier")

	for _, tenant := range []string{"acme/", "globex/"} {
		cli := cluster.Client()
		cli.KV = namespace.NewKV(cli.KV, tenant)
		once(etcdlock.New(cli, &etcdlock.Options{Prefix: tenant}), tenant, tenant)
	}

	opened, err := etcdlock.Open(t.Context(), "etcd://"+cluster.Members[0].Addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	once(opened, "again", "earlier")
}
