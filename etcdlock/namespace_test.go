package etcdlock_test

import (
	"errors"
	"log/slog"
	"slices"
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
	for prefix, shared := range map[string]bool{"": false, "team/": false, "org/team/": true} {
		var log strings.Builder
		d := etcdlock.New(cli, &etcdlock.Options{Prefix: prefix, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		locks := pawl.New(d)
		defer locks.Close()
		found := slices.ContainsFunc(d.Examine(t.Context(), time.Minute), func(f driver.Finding) bool {
			return f.Check == "namespace" && f.Level == driver.Warning
		})
		if warned := strings.Contains(log.String(), "namespace=org/team/"); warned == shared || found == shared {
			t.Errorf("prefix %q: Examine warns: %v; the log has %q", prefix, found, &log)
		}
		if shared {
			if _, err := locks.Mutex("job").TryLock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
				t.Errorf("%sTryLock beside a concurrency.Mutex on the same client: %v", testkit.ViolationIf(err == nil), err)
			}
		}
	}
}
