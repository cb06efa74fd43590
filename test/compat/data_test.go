package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// This file checks that no version's holds and results are taken for an application's data on etcd and ZooKeeper, where
// only their form tells them apart.

// eachVersion runs f in a subtest for the working tree and for each of writers.
func eachVersion(t *testing.T, f func(t *testing.T, version *tree)) {
	t.Run("working tree", func(t *testing.T) { f(t, workingTree(t)) })
	eachWriter(t, f)
}

func TestOwnEntriesGetNoDataWarning(t *testing.T) {
	t.Parallel()
	for _, l := range []layout{
		{driver: "etcd", address: etcdtest.Start(t, etcdtest.Options{}).URL},
		{driver: "zookeeper", address: "zk://" + zktest.Start(t, zktest.Config{}).Addr},
	} {
		t.Run(l.driver, func(t *testing.T) {
			eachVersion(t, func(t *testing.T, version *tree) {
				reader := l.connect(t, workingTree(t), longTTL)
				for what, name := range storeEntries(t, l.connect(t, version, longTTL)) {
					wantNoDataWarning(t, what, reader.do(request{Op: "inspect", Name: name}).Info)
				}
			})
		})
	}
}

// storeEntries has p store each kind of hold and result that it supports. It returns their names, by description.
func storeEntries(t *testing.T, p *peer) map[string]string {
	names := map[string]string{}
	for _, kind := range []string{"mutex", "fair", "read", "write", "semaphore", "permit", "leader"} {
		held, kept := newName(), newName()
		p.lock(kind, held)
		p.unlock(p.do(request{Op: "lock", Kind: kind, Name: kept, Wait: timeout, MinHold: longTTL}))
		names[kind], names["minimum hold of "+kind] = held, kept
	}

	supported := probe(p)
	if supported["tick"] {
		job, at := newName(), time.Now().Add(-time.Second)
		p.do(request{Op: "tick", Name: job, Token: at.Unix()})
		names["tick"] = job + "@" + at.UTC().Format(time.RFC3339)
	}

	if supported["once"] {
		names["finished Once"], names["running Once"] = newName(), newName()
		p.do(request{Op: "once", Name: names["finished Once"], Value: "done"})

		running := filepath.Join(t.TempDir(), "running")
		p.start(request{Op: "once", Name: names["running Once"], Kind: running})
		testkit.Eventually(t, "the function runs", func() bool {
			_, err := os.Stat(running)
			return err == nil
		})
	}
	return names
}

func wantNoDataWarning(t *testing.T, what string, info pawl.Info) {
	t.Helper()
	if info.Result == nil && len(info.Holders) == 0 {
		t.Errorf("%s: the name is free", what)
	}
	for _, h := range info.Holders {
		if h.Foreign {
			t.Errorf("%s: a warning for the hold %#v", what, h)
		}
	}
}

func TestRemovedResultLeavesNoEtcdLease(t *testing.T) {
	t.Parallel()
	cluster := etcdtest.Start(t, etcdtest.Options{})
	client, l := cluster.Client(), layout{driver: "etcd", address: cluster.URL}
	d, err := etcdlock.Open(t.Context(), cluster.URL, nil)
	must(t, err)
	defer d.Close()

	eachVersion(t, func(t *testing.T, version *tree) {
		writer := l.connect(t, version, longTTL)
		store := func() (name string, lease clientv3.LeaseID) {
			name = newName()
			writer.do(request{Op: "once", Name: name, Value: "done"})

			r, err := d.Result(t.Context(), name)
			must(t, err)
			_, err = fmt.Sscanf(r.Version, "%x/", &lease)
			must(t, err)
			return name, lease
		}
		wantLease := func(when string, lease clientv3.LeaseID, want bool) {
			resp, err := client.TimeToLive(t.Context(), lease)
			must(t, err)
			if exists := resp.TTL >= 0; exists != want {
				t.Errorf("%s: the lease exists: %v, want %v", when, exists, want)
			}
		}

		name, lease := store()
		wantLease("before the deletion", lease, true)
		r, err := d.Result(t.Context(), name)
		must(t, err)
		must(t, d.DeleteResult(t.Context(), r))
		wantLease("after the deletion", lease, false)

		name, lease = store()
		must(t, d.PutResult(t.Context(), name, []byte("greater"), time.Hour))
		wantLease("after the replacement", lease, false)
	})
}
