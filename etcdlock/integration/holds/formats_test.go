package holds

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func newRequest(kind driver.Kind, name string, ttl time.Duration) driver.Request {
	r := driver.Request{Hold: driver.Hold{Kind: kind, Name: name, Permits: 1, TTL: ttl,
		ID: fmt.Sprintf("aaaaaaaa-bbbb-4ccc-8ddd-%012d:1", ids.Add(1))}, Notify: func(driver.Signal) {}}
	if kind == driver.Permits {
		r.Limit = 5
	}
	return r
}

func try(t *testing.T, d driver.Driver, r driver.Request) (driver.Grant, error) {
	t.Helper()
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		return driver.Grant{}, err
	}
	return p.Try(t.Context(), 1)
}

// putContender writes the key <name>/<lease><suffix> under a new lease, as another version or client would.
func putContender(t *testing.T, raw *clientv3.Client, name, suffix, value string) {
	t.Helper()
	l, err := raw.Grant(t.Context(), 600)
	if err == nil {
		_, err = raw.Put(t.Context(), fmt.Sprintf("%s/%x%s", name, l.ID, suffix), value, clientv3.WithLease(l.ID))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestStoredFormats(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw, d := c.Client(), suite.Open(t, c.URL, nil)
	const id = "11111111-2222-4333-8444-555555555555:7"

	t.Run("second mutex contender of format 1", func(t *testing.T) {
		putContender(t, raw, "x", "/x"+id, `{"id":"`+id+`","kind":"fair","label":"old"}`)
		_, err := try(t, d, newRequest(driver.Exclusive, "x", time.Minute))
		if held := new(driver.HeldError); !errors.As(err, &held) || held.By.ID != id || held.By.Who.Label != "old" {
			t.Errorf("VIOLATION: Try beside a holder of format 1: %v", err)
		}
	})

	for format, key := range map[string][2]string{
		"1": {"/p5.2." + id, `{"id":"` + id + `","kind":"permits"}`},
		"2": {"/p2." + id, `{"id":"` + id + `","kind":"permits","limit":5}`},
	} {
		t.Run("permits of format "+format, func(t *testing.T) {
			name := "permits" + format
			putContender(t, raw, name, key[0], key[1]) // 2 of 5
			r := newRequest(driver.Permits, name, time.Minute)
			r.Permits, r.Limit = 3, 9
			if g, err := try(t, d, r); err != nil || g.Limit != 5 {
				t.Fatalf("the remaining 3 of 5 permits: limit %d, %v", g.Limit, err)
			}
			if _, err := try(t, d, newRequest(driver.Permits, name, time.Minute)); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("%sthe sixth of 5 permits: %v", testkit.ViolationIf(err == nil), err)
			}
		})
	}

	t.Run("permits are written for both formats", func(t *testing.T) {
		r := newRequest(driver.Permits, "written", time.Minute)
		r.Permits = 2
		if _, err := try(t, d, r); err != nil {
			t.Fatal(err)
		}
		got, err := raw.Get(t.Context(), "written/", clientv3.WithPrefix())
		if err != nil || len(got.Kvs) != 1 {
			t.Fatal(got, err)
		}
		if key := string(got.Kvs[0].Key); !strings.HasSuffix(key, "/p2.2."+r.ID) {
			t.Errorf("VIOLATION: format 1 does not count the key %q", key)
		}
		// Format 2 reads the limit only if the value repeats everything after the key's first dot.
		var value struct {
			ID    string
			Limit int
		}
		if json.Unmarshal(got.Kvs[0].Value, &value); value.ID != "2."+r.ID || value.Limit != 5 {
			t.Errorf("VIOLATION: format 2 does not find the limit in %s", got.Kvs[0].Value)
		}
	})

	t.Run("unknown keys count as held", func(t *testing.T) {
		for i, suffix := range []string{"/z" + id, "/p0." + id, "/pmany." + id, "/r", "/v3"} {
			name := fmt.Sprint("unknown", i)
			putContender(t, raw, name, suffix, "?")
			for _, kind := range suite.Kinds {
				if _, err := try(t, d, newRequest(kind, name, time.Minute)); !errors.Is(err, driver.ErrHeld) {
					t.Errorf("%s%s beside the key %q: %v", testkit.ViolationIf(err == nil), kind, suffix, err)
				}
			}
			r, err := d.Inspect(t.Context(), name)
			if err != nil || len(r.Holds) != 1 {
				t.Fatalf("Inspect beside the key %q: %+v, %v", suffix, r, err)
			}
			if err := d.Release(t.Context(), r.Holds[0].Hold, driver.End{}); err != nil {
				t.Errorf("force-release of the key %q: %v", suffix, err)
			}
		}
	})

	t.Run("application data is no contender", func(t *testing.T) {
		if _, err := raw.Put(t.Context(), "orders/17/status", "paid"); err != nil {
			t.Fatal(err)
		}
		acquire(t, d, "orders", time.Minute)
	})
}
