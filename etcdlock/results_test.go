package etcdlock_test

import (
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
)

func TestRewrittenResultLeavesNoLeases(t *testing.T) {
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	d := etcdlock.New(client, nil)
	defer d.Close()
	wantLeases := func(want int) {
		t.Helper()
		all, err := client.Leases(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if len(all.Leases) != want {
			t.Errorf("the cluster has %d leases, want %d", len(all.Leases), want)
		}
	}
	for _, n := range []int{1, 2, 2, 3, 1, 4} {
		if err := d.PutResult(t.Context(), "@job:a", fmt.Append(nil, n), time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	wantLeases(1)

	r, err := d.Result(t.Context(), "@job:a")
	if err != nil {
		t.Fatal(err)
	}
	if err := d.DeleteResult(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	wantLeases(0)
}

// An application's key passes for the result of a name, and shares its lease with a key outside pawl's prefix.
func TestLeaseOfAnApplicationOutlastsAResult(t *testing.T) {
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	d := etcdlock.New(client, &etcdlock.Options{Prefix: "app/"})
	defer d.Close()

	suffixes := map[string]func(clientv3.LeaseID) string{
		"any key":             func(clientv3.LeaseID) string { return "17/year" },
		"named for its lease": func(id clientv3.LeaseID) string { return fmt.Sprintf("%x/yaml", id) },
		"with a hold's ID":    func(clientv3.LeaseID) string { return "17/y0f1e2d3c-4b5a-4678-9abc-def012345678:1" },
	}
	removals := map[string]func(name string) error{
		"replace": func(name string) error { return d.PutResult(t.Context(), name, []byte("2027"), time.Hour) },
		"delete": func(name string) error {
			r, err := d.Result(t.Context(), name)
			if err != nil {
				return err
			}
			return d.DeleteResult(t.Context(), r)
		},
	}

	for form, suffix := range suffixes {
		for removal, remove := range removals {
			name := removal + " " + form
			t.Run(name, func(t *testing.T) {
				lease, err := client.Grant(t.Context(), 600)
				if err != nil {
					t.Fatal(err)
				}
				result, service := "app/"+name+"/"+suffix(lease.ID), "services/"+name
				for _, key := range []string{result, service} {
					if _, err := client.Put(t.Context(), key, "2026", clientv3.WithLease(lease.ID)); err != nil {
						t.Fatal(err)
					}
				}

				if err := remove(name); err != nil {
					t.Fatal(err)
				}

				if exists(t, client, result) {
					t.Errorf("%s still exists", result)
				}
				if !exists(t, client, service) {
					t.Errorf("VIOLATION: %s was deleted with its lease", service)
				}
			})
		}
	}
}

func exists(t *testing.T, client *clientv3.Client, key string) bool {
	t.Helper()
	resp, err := client.Get(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return resp.Count > 0
}

func TestResultWithoutALeaseNeverExpires(t *testing.T) {
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	d := etcdlock.New(client, &etcdlock.Options{Prefix: "app/"})
	defer d.Close()
	if _, err := client.Put(t.Context(), "app/config/db/yaml", "port: 5432"); err != nil {
		t.Fatal(err)
	}

	r, err := d.Result(t.Context(), "config")
	if err != nil || r.Remaining >= 0 {
		t.Errorf("got %+v, %v, want a negative remaining time", r, err)
	}
}
