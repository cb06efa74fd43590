package plain_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// Cleanup deletes no row of another program or prefix, and none that has changed since it was read.
func testCleanupLeavesOtherRows(t *testing.T, db rowtest.Database) {
	opts := tables.Plain{Table: "shared", Prefix: "a/"}
	db.Create(t, opts)
	const id = "00000000-0000-4000-8000-000000000000:1"
	rows := map[string]string{
		"a/dead": id + " who", "a/thread": id, "b/prefix": id + " who", "a/acquired": id + " who", "a/reused": id + " who",
	}
	for key, by := range rows {
		db.Exec(t, fmt.Sprintf("INSERT INTO shared VALUES ('%s', '%s', '2001-01-01 00:00:00')", key, by))
	}
	race := sync.OnceFunc(func() {
		db.Exec(t, "UPDATE shared SET expire_time = '2999-01-01 00:00:00' WHERE lock_key = 'a/acquired'")
		db.Exec(t, "UPDATE shared SET lock_value = 'worker' WHERE lock_key = 'a/reused'")
	})
	proxy := testkit.StartProxy(t, db.Server.Addr)
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && bytes.Contains(data, []byte("DELETE")) {
			race()
		}
		return testkit.Pass
	})
	d := rowtest.Open(t, strings.Replace(db.URL, db.Server.Addr, proxy.Addr, 1), opts)
	if err := rowtest.Try(t.Context(), d, holdOf("live")); err != nil {
		t.Fatal(err)
	}
	exists := func(key string) bool {
		return db.Count(t, "SELECT COUNT(*) FROM shared WHERE lock_key = "+db.Placeholder(), key) > 0
	}
	for end := time.Now().Add(20 * time.Second); exists("a/dead"); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the expired row is still there")
		}
	}
	for key := range rows {
		if key != "a/dead" && !exists(key) {
			t.Errorf("VIOLATION: cleanup has deleted %s", key)
		}
	}
}

// What dead holders of pawl's left is deleted, and what belongs to others is not.
func testCleanupDeletesExpiredRows(t *testing.T, db rowtest.Database) {
	opts := tables.Plain{Table: "swept"}
	db.Create(t, opts)
	var dead []string
	for i := range 1200 { // more than one page
		dead = append(dead, fmt.Sprintf("('dead %d', '00000000-0000-4000-8000-000000000000:%d who', '2001-01-01 00:00:00')", i, i))
	}
	db.Exec(t, "INSERT INTO swept (lock_key, lock_value, expire_time) VALUES "+strings.Join(dead, ", "))
	db.Exec(t,
		"INSERT INTO swept (lock_key, lock_value, expire_time) VALUES ('kept', "+
			"'kept/00000000-0000-4000-8000-000000000000:9', '2001-01-01 00:00:00'), ('theirs', 'worker', "+
			"'2001-01-01 00:00:00')")
	d := rowtest.Open(t, db.URL, opts)
	l, err := pawl.New(d).Mutex("live").TryLock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		n := db.Count(t, "SELECT COUNT(*) FROM swept")
		if n == 2 {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("%d rows are left", n)
		}
	}
	if err := l.Unlock(); err != nil {
		t.Error(err)
	}
	if n := db.Count(t, "SELECT COUNT(*) FROM swept WHERE lock_key = 'theirs'"); n != 1 {
		t.Error("VIOLATION: a peer's row is gone")
	}
}
