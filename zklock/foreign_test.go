package zklock_test

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// An application keeps data in nodes that have the names of a lock's directory and of its children.
func TestNodesOfAnApplicationAreKept(t *testing.T) {
	t.Parallel()
	conn, root := connect(t, server.Addr, session), "/"+fresh()
	paths := []string{root, root + "/app", root + "/app/config", root + "/app/leases", root + "/app/locks"}
	for _, path := range paths {
		if _, err := conn.Create(path, []byte("precious"), 0, zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatal(err)
		}
	}
	d := open(t, "zookeeper://"+server.Addr+root, nil)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Write, driver.Leader} {
		h, _ := acquire(t, d, request(kind, "app", time.Minute))
		if err := d.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
	}
	r := request(driver.Permits, "app", time.Minute)
	for _, r := range []driver.Request{r, waiting(r)} {
		_, err := try(t, d, r)
		wantIs(t, "a semaphore", err, driver.ErrInvalid)
	}
	for _, path := range paths {
		if data, _, err := conn.Get(path); string(data) != "precious" {
			t.Errorf("VIOLATION: %s has the data %q, %v", path, data, err)
		}
	}
}

// TestUnrelatedNodes are ignored where that is safe, honoured where it is not, and reported.
func TestUnrelatedNodes(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	name := fresh()
	for _, path := range []string{"/locks", "/locks/" + name, "/locks/" + name + "/0"} {
		if _, err := conn.Create(path, nil, 0, zk.WorldACL(zk.PermAll)); err != nil && err != zk.ErrNodeExists {
			t.Fatal(err)
		}
	}
	logged := make(lines, 10)
	d := open(t, url(server.Addr), &zklock.Options{Logger: slog.New(slog.NewTextHandler(logged, nil))})
	h, _ := acquire(t, d, request(driver.Exclusive, name, time.Minute))
	if s := <-logged; !strings.Contains(s, " path=/locks/"+name+" node=0 ") {
		t.Errorf("logged was %q", s)
	}
	if err := d.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
	kazoo, err := conn.Create("/locks/"+name+"/0123456789abcdef0123456789abcdef__lock__", []byte("me"),
		zk.FlagEphemeralSequential, zk.WorldACL(zk.PermAll))
	if err != nil {
		t.Fatal(err)
	}
	_, err = try(t, d, request(driver.Exclusive, name, time.Minute))
	var held *driver.HeldError
	if !errors.As(err, &held) || held.By.Who.Label != "me" {
		t.Errorf("%sbeside a kazoo holder: %v", testkit.ViolationIf(err == nil), err)
	}
	if s := <-logged; !strings.Contains(s, "kazoo") {
		t.Errorf("logged was %q", s)
	}
	if len(logged) > 0 {
		t.Errorf("a trouble should be logged once, also came %q", <-logged)
	}
	r, err := d.Inspect(t.Context(), name)
	if err != nil || len(r.Holds) != 1 || r.Holds[0].ID != strings.TrimPrefix(kazoo, "/locks/"+name+"/") {
		t.Fatalf("Inspect: %+v, %v", r, err)
	}
	if err := d.Release(t.Context(), r.Holds[0].Hold, driver.End{}); err != nil {
		t.Errorf("an operator ends a foreign hold: %v", err)
	}
	acquire(t, d, request(driver.Exclusive, name, time.Minute))
}

func TestPersistentNodeNeverExpires(t *testing.T) {
	t.Parallel()
	conn, d := connect(t, server.Addr, time.Minute), open(t, url(server.Addr), nil)
	data, lock := fresh(), fresh()
	makePersistent(t, conn, "/locks", "/locks/"+data, "/locks/"+data+"/block-0000000001")
	acquire(t, d, request(driver.Exclusive, lock, time.Minute))

	for name, want := range map[string]time.Duration{data: -1, lock: 0} {
		r, err := d.Inspect(t.Context(), name)
		if err != nil || len(r.Holds) != 1 || r.Holds[0].Remaining != want {
			t.Errorf("got %+v, %v, want one hold with the remaining time %v", r, err, want)
		}
	}
}

func TestForceReleaseKeepsAPersistentNode(t *testing.T) {
	t.Parallel()
	conn, d := connect(t, server.Addr, time.Minute), open(t, url(server.Addr), nil)
	for _, child := range []string{"block-0000000017", "_c_0f1e2d3c-4b5a-4678-9abc-def012345678-web-1"} {
		name := fresh()
		path := "/locks/" + name + "/" + child
		makePersistent(t, conn, "/locks", "/locks/"+name, path)
		r, err := d.Inspect(t.Context(), name)
		if err != nil || len(r.Holds) != 1 {
			t.Fatalf("Inspect: %+v, %v", r, err)
		}

		h := r.Holds[0].Hold
		for _, h.Token = range []int64{h.Token, 0} {
			wantIs(t, "a force-release of "+child, d.Release(t.Context(), h, driver.End{}), driver.ErrInvalid)
		}
		if err := conn.Delete(path, -1); err != nil { // as the error says
			t.Errorf("VIOLATION: %s: %v", path, err)
		}
		acquire(t, d, request(driver.Exclusive, name, time.Minute))
	}
}

// The servers delete an empty container together with its data.
func TestDataInTheRootsParentIsKept(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{Java: []string{"-Dznode.container.checkIntervalMs=100"}})
	conn, d := connect(t, s.Addr, time.Minute), open(t, "zookeeper://"+s.Addr+"/org/shop/locks", nil)
	h, _ := acquire(t, d, request(driver.Exclusive, "orders", time.Minute))
	if _, err := conn.Set("/org/shop", []byte("settings"), -1); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/org/shop", "/org/shop/locks/orders"} { // Curator and kazoo write to the latter.
		if acl, _, err := conn.GetACL(path); err != nil || !slices.Equal(acl, zk.WorldACL(zk.PermAll)) {
			t.Errorf("%s has the ACL %v, %v", path, acl, err)
		}
	}
	release(t, d, h)
	testkit.Eventually(t, "the root is deleted", func() bool { return len(childrenOf(t, conn, "/org/shop")) == 0 })

	// These containers take the servers more passes than the root's parent would.
	witness := open(t, "zookeeper://"+s.Addr+"/witness", nil)
	h, _ = acquire(t, witness, request(driver.Permits, "a", time.Minute))
	release(t, witness, h)
	testkit.Eventually(t, "they are deleted", func() bool { return !slices.Contains(childrenOf(t, conn, "/"), "witness") })

	if data, _, err := conn.Get("/org/shop"); string(data) != "settings" {
		t.Errorf("VIOLATION: the root's parent has the data %q, %v", data, err)
	}
}

// A node of pawl's that this version does not understand is never passed over.
func TestUnknownNodesCountAsHeld(t *testing.T) {
	t.Parallel()
	conn, d := connect(t, server.Addr, time.Minute), open(t, url(server.Addr), nil)
	for _, child := range []string{"7-future-0000000000", "7-future", "7.future-lock-0000000000"} {
		name := fresh()
		makePersistent(t, conn, "/locks", "/locks/"+name)
		path := "/locks/" + name + "/_c_0f1e2d3c-4b5a-4678-9abc-def012345678-" + child
		if _, err := conn.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatal(err)
		}
		for _, kind := range testkit.AllKinds {
			r := request(kind, name, time.Minute)
			for _, r := range []driver.Request{r, waiting(r)} {
				if _, err := try(t, d, r); !errors.Is(err, driver.ErrHeld) && !errors.Is(err, driver.ErrMismatch) {
					t.Errorf("VIOLATION: %s beside the node %q: %v", kind, child, err)
				}
			}
		}
	}
}

// The client library's own Lock and pawl wait for each other.
func TestExcludesTheLibrarysOwnLock(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	name := fresh()
	m := client(t, server.Addr, 20*time.Second).Mutex(name)
	for range 5 {
		theirs := zk.NewLock(conn, "/locks/"+name, zk.WorldACL(zk.PermAll))
		if err := theirs.Lock(); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "TryLock beside zk.Lock says that it is held", func() bool { // a busy server is only late
			_, err := m.TryLock(t.Context())
			if err == nil {
				t.Fatal("VIOLATION: pawl does not wait for zk.Lock")
			}
			return errors.Is(err, pawl.ErrHeld)
		})
		got := make(chan *pawl.Lease, 1)
		go func() {
			lease, err := m.Lock(ctxFor(t, testTimeout))
			if err != nil {
				t.Error(err)
			}
			got <- lease
		}()
		time.Sleep(50 * time.Millisecond)
		if err := theirs.Unlock(); err != nil {
			t.Fatal(err)
		}
		lease := <-got
		next := make(chan error, 1)
		go func() { next <- theirs.Lock() }()
		select {
		case err := <-next:
			t.Fatalf("VIOLATION: zk.Lock does not wait for pawl: %v", err)
		case <-time.After(50 * time.Millisecond):
		}
		if err := lease.Unlock(); err != nil {
			t.Fatal(err)
		}
		if err := <-next; err != nil {
			t.Fatal(err)
		}
		if err := theirs.Unlock(); err != nil {
			t.Fatal(err)
		}
	}
}
