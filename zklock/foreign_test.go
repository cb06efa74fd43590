package zklock_test

import (
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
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
