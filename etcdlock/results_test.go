package etcdlock_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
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

// An application's keys resemble results and holds. They are never returned or deleted, and block no name.
func TestKeysOfAnApplicationAreIgnored(t *testing.T) {
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	d := etcdlock.New(client, nil)
	locks := pawl.New(d)
	defer locks.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	lease, err := client.Grant(ctx, 600)
	if err != nil {
		t.Fatal(err)
	}
	for _, suffix := range []string{"17/year", "17/year:2024", "17/owner", "17/running", "17/p1.2", "17/zone:eu"} {
		for _, id := range []clientv3.LeaseID{clientv3.NoLease, lease.ID} {
			name := rand.Text()
			key := name + "/" + suffix
			if _, err := client.Put(ctx, key, "2024", clientv3.WithLease(id)); err != nil {
				t.Fatal(err)
			}

			if info, err := locks.Inspect(ctx, name); err != nil || info.Result != nil || len(info.Holders) > 0 {
				t.Errorf("%s is shown as %+v, %v", suffix, info, err)
				continue
			}
			for range 2 {
				got, err := pawl.Once(ctx, locks, name, time.Hour, func(context.Context) (int, error) { return 1, nil })
				if got != 1 || err != nil {
					t.Errorf("%sOnce beside %s: %v, %v", testkit.ViolationIf(err == nil), suffix, got, err)
				}
			}
			replaceAndDelete(t, d, name)

			if !exists(t, client, key) {
				t.Errorf("VIOLATION: %s was deleted", suffix)
			}
		}
	}
}

func replaceAndDelete(t *testing.T, d *etcdlock.Driver, name string) {
	t.Helper()
	if err := d.PutResult(t.Context(), name, []byte("2027"), time.Hour); err != nil {
		t.Fatal(err)
	}
	r, err := d.Result(t.Context(), name)
	if err == nil {
		err = d.DeleteResult(t.Context(), r)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A later version may write such a key, so it blocks the name.
func TestKeyNamedForItsLeaseIsNoResult(t *testing.T) {
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	d := etcdlock.New(client, nil)
	defer d.Close()
	lease, err := client.Grant(t.Context(), 600)
	if err == nil {
		_, err = client.Put(t.Context(), fmt.Sprintf("config/%x/yaml", lease.ID), "port: 5432", clientv3.WithLease(lease.ID))
	}
	if err != nil {
		t.Fatal(err)
	}

	if r, err := d.Result(t.Context(), "config"); !errors.Is(err, driver.ErrNotHeld) {
		t.Errorf("%sResult: %+v, %v", testkit.ViolationIf(err == nil), r, err)
	}
	if err := d.PutResult(t.Context(), "config", []byte("z"), time.Hour); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sPutResult: %v", testkit.ViolationIf(err == nil), err)
	}
}

// copiedResult is the end of a result's key that a tool has copied without its lease.
const copiedResult = "/17/y0f1e2d3c-4b5a-4678-9abc-def012345678:1"

// A result shares its lease with a key outside pawl's prefix.
func TestLeaseOfAnApplicationOutlastsAResult(t *testing.T) {
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	d := etcdlock.New(client, &etcdlock.Options{Prefix: "app/"})
	defer d.Close()

	for name, remove := range map[string]func(driver.Result) error{
		"replace": func(r driver.Result) error { return d.PutResult(t.Context(), r.Name, []byte("2027"), time.Hour) },
		"delete":  func(r driver.Result) error { return d.DeleteResult(t.Context(), r) },
	} {
		lease, err := client.Grant(t.Context(), 600)
		if err != nil {
			t.Fatal(err)
		}
		result, service := "app/"+name+copiedResult, "services/"+name
		for _, key := range []string{result, service} {
			if _, err := client.Put(t.Context(), key, "2026", clientv3.WithLease(lease.ID)); err != nil {
				t.Fatal(err)
			}
		}

		r, err := d.Result(t.Context(), name)
		if err == nil {
			err = remove(r)
		}
		if err != nil {
			t.Fatal(err)
		}

		if exists(t, client, result) {
			t.Errorf("%s still exists", result)
		}
		if !exists(t, client, service) {
			t.Errorf("VIOLATION: %s was deleted with its lease", service)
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
	if _, err := client.Put(t.Context(), "app/config"+copiedResult, "1"); err != nil {
		t.Fatal(err)
	}

	r, err := d.Result(t.Context(), "config")
	if err != nil || r.Remaining >= 0 {
		t.Errorf("got %+v, %v, want a negative remaining time", r, err)
	}
}
