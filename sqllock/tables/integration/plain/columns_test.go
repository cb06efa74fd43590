package plain_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// Tables of the pattern differ: a number of their own as primary key, when a row was made, other names.
func testOtherColumnNamesAndTypesWork(t *testing.T, db rowtest.Database) {
	if db.Dialect == sqltx.MySQL {
		db.Exec(t,
			"CREATE TABLE `my \"locks` (id BIGINT AUTO_INCREMENT PRIMARY KEY, `the key` VARCHAR(50) COLLATE "+
				"utf8mb4_bin NOT NULL UNIQUE, owner VARCHAR(80), expires TIMESTAMP(3) NULL, "+
				"create_time TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP)")
	} else {
		db.Exec(t,
			`CREATE TABLE "my ""locks" (id BIGSERIAL PRIMARY KEY, "the key" TEXT NOT NULL UNIQUE,
				owner VARCHAR(80), expires TIMESTAMPTZ, create_time TIMESTAMPTZ NOT NULL DEFAULT now())`)
	}
	opts := tables.Plain{Table: `my "locks`, LockKey: "the key", LockValue: "owner", ExpireTime: "expires"}
	if db.Dialect == sqltx.PostgreSQL {
		opts.Prefix = strings.Repeat("p", 100)
	}
	d := rowtest.Open(t, db.URL, opts)
	h := driver.Hold{Kind: driver.Exclusive, Name: "x", ID: "00000000-0000-4000-8000-000000000000:1", Permits: 1,
		TTL: time.Minute}
	if err := rowtest.Try(t.Context(), d, h); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := d.Renew(t.Context(), []driver.Hold{h})[0]; err != nil {
			t.Errorf("renew: %v", err)
		}
	}
	r, err := d.Inspect(t.Context(), "x")
	if err != nil || len(r.Holds) != 1 || r.Holds[0].Remaining < 30*time.Second ||
		r.Holds[0].Remaining > time.Minute+time.Second {
		t.Errorf("%+v, %v", r, err)
	}
	if err := d.Release(t.Context(), h, driver.End{}); err != nil {
		t.Error(err)
	}

	// A row without an end is held until somebody deletes it.
	quoted := strings.NewReplacer("[", "`", "]", "`")
	if db.Dialect == sqltx.PostgreSQL {
		quoted = strings.NewReplacer("[my \"locks]", `"my ""locks"`, "[the key]", `"the key"`)
	}
	d = rowtest.Open(t, db.URL, tables.Plain{Table: opts.Table, LockKey: opts.LockKey, LockValue: opts.LockValue,
		ExpireTime: opts.ExpireTime})
	ends := map[string]string{"null": "NULL"}
	if db.Dialect == sqltx.PostgreSQL {
		ends["infinite"] = "'infinity'"
	}
	for name, end := range ends {
		db.Exec(t, quoted.Replace("INSERT INTO [my \"locks] ([the key], owner, expires) VALUES (")+"'"+name+
			"', 'worker', "+end+")")
		h.Name = name
		var held *driver.HeldError
		if err := rowtest.Try(t.Context(), d, h); !errors.As(err, &held) || held.Remaining >= 0 {
			t.Errorf("%sa row whose end is %s: %v", testkit.ViolationIf(err == nil), end, err)
		}
		listed := 0
		for r, err := range d.List(t.Context(), name) {
			if listed++; err != nil || len(r.Holds) != 1 {
				t.Errorf("%+v, %v", r, err)
				continue
			}
			if err := d.Release(t.Context(), r.Holds[0].Hold, driver.End{}); err != nil {
				t.Errorf("force-release: %v", err)
			}
		}
		if listed != 1 {
			t.Errorf("a row whose end is %s is listed %d times", end, listed)
		}
		if err := rowtest.Try(t.Context(), d, h); err != nil {
			t.Errorf("after a force-release: %v", err)
		}
	}
}

// In a column of whole seconds a hold ends up to a second late and never early, and a renewal within the same second
// counts.
func testWholeSecondsEndNoHoldEarly(t *testing.T, db rowtest.Database) {
	db.Exec(t,
		"CREATE TABLE seconds (lock_key VARCHAR(100) PRIMARY KEY, lock_value VARCHAR(100) NOT NULL, "+
			"expire_time DATETIME NOT NULL, INDEX idx_expire (expire_time))")
	d := rowtest.Open(t, db.URL, tables.Plain{Table: "seconds"})
	for i := range 2 {
		h := driver.Hold{Kind: driver.Exclusive, Name: fmt.Sprint("x", i),
			ID: fmt.Sprint("00000000-0000-4000-8000-000000000000:1", i), Permits: 1, TTL: 1200 * time.Millisecond}
		begun := time.Now()
		if err := rowtest.Try(t.Context(), d, h); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			begun = time.Now()
			if err := d.Renew(t.Context(), []driver.Hold{h})[0]; err != nil && time.Since(begun) < time.Second {
				t.Errorf("renewed within a second: %v", err)
			}
		}
		other := h
		other.ID += "2"
		for {
			err := rowtest.Try(t.Context(), d, other)
			if err == nil {
				break
			}
			if !errors.Is(err, driver.ErrHeld) || time.Since(begun) > 20*time.Second {
				t.Fatal(err)
			}
			time.Sleep(20 * time.Millisecond)
		}
		if lived := time.Since(begun); lived < h.TTL-time.Millisecond {
			t.Errorf("VIOLATION: a hold of %v ended after %v", h.TTL, lived)
		}
	}
}
