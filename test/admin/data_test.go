package page

import (
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// withCounter returns a driver for plain keys on a server of its own, which has the application's key "stock".
func withCounter(t *testing.T) driver.Driver {
	server := redistest.Start(t)
	server.Do("SET", "stock", "100", "EX", "3600")
	d, err := plain.Open(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// withLeasedKey returns a driver for an etcd of its own, which has an application's key below "stock".
func withLeasedKey(t *testing.T) driver.Driver {
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	lease, err := client.Grant(t.Context(), 600)
	if err != nil {
		t.Fatal(err)
	}
	key := fmt.Sprintf("app/stock/%x/owner", lease.ID)
	if _, err := client.Put(t.Context(), key, "alice", clientv3.WithLease(lease.ID)); err != nil {
		t.Fatal(err)
	}
	return etcdlock.New(client, &etcdlock.Options{Prefix: "app/"})
}

// withEphemeralNode returns a driver for a ZooKeeper of its own, which has an application's node below "stock".
func withEphemeralNode(t *testing.T) driver.Driver {
	addr := zktest.Start(t, zktest.Config{}).Addr
	conn, _, err := zk.Connect([]string{addr}, time.Minute, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)

	for i, path := range []string{"/app", "/app/stock", "/app/stock/block-0000000001"} {
		mode := []int32{zk.FlagPersistent, zk.FlagPersistent, zk.FlagEphemeral}[i]
		if _, err := conn.Create(path, []byte("100"), mode, zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatal(err)
		}
	}

	d, err := zklock.Open(t.Context(), "zk://"+addr+"/app", nil)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestForceReleaseWarnsOfData(t *testing.T) {
	t.Parallel()
	t.Run("redis", func(t *testing.T) { checkDataWarning(t, withCounter(t)) })
	t.Run("etcd", func(t *testing.T) { checkDataWarning(t, withLeasedKey(t)) })
	t.Run("zookeeper", func(t *testing.T) { checkDataWarning(t, withEphemeralNode(t)) })
	t.Run("redlock", func(t *testing.T) {
		members := []driver.Driver{withCounter(t), withCounter(t), withCounter(t)}
		checkDataWarning(t, redlock.New(members, &redlock.Options{Durable: true})) // New members then vote at once.
	})
}

// checkDataWarning looks for the warning in the dialog and beside the command, for the data "stock" and for a
// hold of pawl.
func checkDataWarning(t *testing.T, d driver.Driver) {
	locks := pawl.New(d)
	defer locks.Close()
	lease, err := locks.Mutex("report").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lease.Unlock()

	page := admin.New(&admin.Options{Breaker: func(*http.Request) string { return "ann" }}, admin.Store{Name: "main", Client: locks})
	defer page.Close()
	server := httptest.NewServer(page)
	defer server.Close()
	browser := &eyes{t: t, url: server.URL}

	for name, want := range map[string]bool{"stock": true, "report": false} {
		info, err := locks.Inspect(t.Context(), name)
		if err != nil || len(info.Holders) != 1 {
			t.Fatalf("%s: %+v, %v", name, info, err)
		}
		query := url.Values{"store": {"main"}, "name": {name}, "hold": {info.Holders[0].ID}}.Encode()

		for path, heading := range map[string]string{"/break?": "<dialog", "/lock?": "Force-release from a terminal"} {
			var section string
			testkit.Eventually(t, path+" shows "+name, func() (found bool) {
				_, section, found = strings.Cut(html.UnescapeString(browser.get(path+query)), heading)
				return found
			})
			if strings.Contains(section, "deletes this key, which may be an application's data") != want {
				t.Errorf("%s of %s: want the warning: %v, got %s", path, name, want, section)
			}
		}
	}

	counter, _ := locks.Inspect(t.Context(), "stock")
	if err := locks.Steal(t.Context(), "stock", counter.Holders[0]); err != nil {
		t.Errorf("the force-release is refused: %v", err)
	}
}

func TestOffersNoForceReleaseThatTheBackendRefuses(t *testing.T) {
	t.Parallel()
	withoutTTL := func() driver.Driver {
		server := redistest.Start(t)
		server.Do("SET", "stock", "100")
		d, err := plain.Open(t.Context(), server.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	quorum := redlock.New([]driver.Driver{withCounter(t), withoutTTL(), withoutTTL()}, &redlock.Options{Durable: true})

	for name, d := range map[string]driver.Driver{"redis": withoutTTL(), "redlock": quorum} {
		locks := connect(t, d, nil)
		info, err := locks.Inspect(t.Context(), "stock")
		if err != nil || len(info.Holders) != 1 {
			t.Fatalf("%s: %+v, %v", name, info, err)
		}
		u := newUser(t, locks)

		query := url.Values{"store": {"main"}, "name": {"stock"}, "hold": {info.Holders[0].ID}}.Encode()
		for _, path := range []string{"lock?", "break?"} {
			page := u.await(path+query, "delete it with DEL")
			for _, offer := range []string{"deletes this key", "pawl unlock", "break?"} {
				if strings.Contains(page, offer) {
					t.Errorf("%s: %s has %q", name, path, offer)
				}
			}
		}
		if err := locks.Steal(t.Context(), "stock", info.Holders[0]); !errors.Is(err, pawl.ErrInvalid) {
			t.Errorf("%s: the force-release returns %v", name, err)
		}
	}
}
