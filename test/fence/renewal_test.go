package fence_test

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// renewals: a transaction that takes longer than a TTL, with a claim in it, costs neither its own lease nor another.
// The locks are in the same database, through the same pool; on SQLite, which is not a lock backend, in a directory.
func (d *database) renewals(t *testing.T) {
	var backend driver.Driver
	if d.Dialect == fence.SQLite {
		files, err := filelock.Open(t.TempDir(), nil)
		if err != nil {
			t.Fatal(err)
		}
		backend = files
	} else {
		db := sqllock.New(d.DB, d.Dialect, nil)
		if err := db.CreateSchema(t.Context()); err != nil {
			t.Fatal(err)
		}
		backend = db
	}
	client := pawl.New(backend)
	defer client.Close()
	const ttl = 2 * time.Second
	d.exec(t, "INSERT INTO stock VALUES ('slow', 100)")
	locks := client.With(pawl.Options{TTL: ttl})
	var leases []*pawl.Lease
	for i := range 3 {
		l, err := locks.Mutex(fmt.Sprint("lock", i)).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Unlock()
		leases = append(leases, l)
	}
	tx := d.begin(t, sql.LevelDefault)
	d.sell(t, tx, "slow", leases[0], 99)
	time.Sleep(ttl + ttl/2)
	for _, l := range leases {
		if err := l.Err(); err != nil {
			t.Errorf("%s: %v", l.Name(), err)
		}
	}
	if l, err := locks.Mutex("one more").TryLock(t.Context()); err != nil {
		t.Errorf("a new lock meanwhile: %v", err)
	} else {
		l.Unlock()
	}
	if err := d.Claim(t.Context(), tx, "slow", leases[0]); err != nil {
		t.Errorf("the second claim of the transaction: %v", err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	if n := d.stock(t, "slow"); n != 99 {
		t.Errorf("%sstock: got %d, want 99", testkit.ViolationIf(n < 99), n)
	}
}
