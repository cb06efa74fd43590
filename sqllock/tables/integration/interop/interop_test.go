//go:build maven

// Package interop tests the ShedLock layout against ShedLock itself, which Maven downloads: make interop-shedlock.
// make test-sqllock leaves it out, and runs ../shedlock, whose peer sends the statements that ShedLock documents.
package interop

import (
	"errors"
	"log"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

var java *testkit.JavaPeer

func TestMain(m *testing.M) {
	var err error
	if java, err = testkit.BuildJavaPeer(); err != nil {
		log.Fatal(err)
	}
	defer java.Remove()
	m.Run()
}

func startPeer(t *testing.T, db rowtest.Database, clock, zone string) *testkit.Peer {
	t.Helper()
	u, _ := url.Parse(db.URL)
	scheme := map[sqltx.Dialect]string{sqltx.PostgreSQL: "jdbc:postgresql://", sqltx.MySQL: "jdbc:mariadb://"}
	location, user := scheme[db.Dialect]+u.Host+u.Path, u.User.Username()
	if db.Dialect == sqltx.MySQL {
		location += "?sslMode=disable" // MariaDB's driver requires TLS by default.
	}
	password, _ := u.User.Password()
	cmd := java.Command(location, user, password, clock)
	cmd.Env = append(os.Environ(), "TZ="+zone)
	p := testkit.StartPeer(t, cmd, testkit.Timeout)
	p.Expect("ready")
	return p
}

// The schemas are those of ShedLock's documentation.
var schemas = map[sqltx.Dialect]string{
	sqltx.PostgreSQL: "CREATE TABLE shedlock (name VARCHAR(64) NOT NULL, lock_until TIMESTAMP NOT NULL, " +
		"locked_at TIMESTAMP NOT NULL, locked_by VARCHAR(255) NOT NULL, PRIMARY KEY (name))",
	sqltx.MySQL: "CREATE TABLE shedlock (name VARCHAR(64) NOT NULL, lock_until TIMESTAMP(3) NOT NULL, locked_at " +
		"TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), locked_by VARCHAR(255) NOT NULL, PRIMARY KEY (name))",
}

func TestShedLock(t *testing.T) {
	const zone = "America/New_York"
	newYork, err := time.LoadLocation(zone)
	if err != nil {
		t.Fatal(err)
	}
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		db.Exec(t, schemas[db.Dialect])
		for clock, opts := range map[string]tables.ShedLock{
			"database": {},
			"utc":      {ClientClock: time.UTC},
			"zone":     {ClientClock: newYork},
		} {
			t.Run(clock, func(t *testing.T) {
				db.Exec(t, "DELETE FROM shedlock") // pawl refuses the rows of another clock.
				testSharedTable(t, db, startPeer(t, db, clock, zone), tables.New(db.DB, db.Dialect, opts), clock)
			})
		}
	})
}

// The manual's change of the columns keeps a hold, and lets both sides share locks in the hour that the
// server's zone skips.
func TestShedLockInTheSkippedHour(t *testing.T) {
	db := rowtest.StartInSkippedHour(t)
	db.Exec(t, schemas[db.Dialect])
	p := startPeer(t, db, "database", "America/New_York")
	locks := pawl.New(rowtest.Open(t, db.URL, tables.ShedLock{}))
	defer locks.Close()

	// This hold began before that hour, and ends after it.
	db.Exec(t, "INSERT INTO shedlock VALUES ('held', UTC_TIMESTAMP(3) + INTERVAL 55 MINUTE, "+
		"UTC_TIMESTAMP(3) - INTERVAL 1 HOUR, 'vm')")
	db.Exec(t, rowtest.SkippedHourRemedy(t))

	if p.Bool("lock held 60000 0") {
		t.Error("VIOLATION: after the change, ShedLock acquired a held lock")
	}
	if _, err := locks.Mutex("held").TryLock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("%safter the change, a held lock: %v", testkit.ViolationIf(err == nil), err)
	}

	testSharedTable(t, db, p, tables.New(db.DB, db.Dialect, tables.ShedLock{}), "database")
}

func testSharedTable(t *testing.T, db rowtest.Database, p *testkit.Peer, d *tables.Driver, prefix string) {
	ctx := t.Context()
	defer d.Close()
	locks := pawl.New(d)
	defer locks.Close()
	count := func(where string) int { return db.Count(t, "SELECT COUNT(*) FROM shedlock WHERE "+where) }

	// Each acquires a free lock, by inserting or updating its row, and cannot acquire one that the other holds.
	first, second := prefix+"-first", prefix+"-second"
	lease, err := locks.Mutex(first).TryLock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if p.Bool("lock %s 60000 0", first) {
		t.Error("VIOLATION: ShedLock acquired a lock that pawl holds")
	}
	if !p.Bool("lock %s 60000 0", second) {
		t.Error("ShedLock could not acquire a free lock")
	}
	var held *pawl.HeldError
	if _, err := locks.Mutex(second).TryLock(ctx); !errors.As(err, &held) || held.Holder.Label != "vm" ||
		held.Remaining < 20*time.Second || held.Remaining > time.Minute+time.Second {
		t.Errorf("VIOLATION: what ShedLock holds: %v, %+v", err, held)
	}
	if err := lease.Unlock(); err != nil {
		t.Fatal(err)
	}
	if !p.Bool("lock %s 60000 0", first) {
		t.Error("ShedLock could not acquire a lock that pawl released")
	}
	got := make(chan error, 1)
	go func() {
		var err error
		if lease, err = locks.Mutex(first).Lock(ctx); err == nil {
			err = lease.Unlock()
		}
		got <- err
	}()
	if !p.Bool("extend %s 60000 0", first) {
		t.Error("ShedLock could not extend")
	}
	select {
	case err := <-got:
		t.Errorf("%spawl did not wait: %v", testkit.ViolationIf(err == nil), err)
	case <-time.After(300 * time.Millisecond):
	}
	if !p.Bool("unlock %s", first) || !p.Bool("unlock %s", second) {
		t.Error("ShedLock could not unlock")
	}
	if err := <-got; err != nil {
		t.Fatal(err)
	}
	if n := count("name = '" + first + "' OR name = '" + second + "'"); n != 2 {
		t.Errorf("%d rows, want the two that stay", n)
	}

	rowtest.MinHolds(t, locks, p, prefix)

	// pawl acquires after ShedLock's hold expires, and ShedLock's late release has no effect.
	if !p.Bool("lock %s-short 100 0", prefix) {
		t.Error("ShedLock could not acquire a free lock")
	}
	if lease, err = locks.Mutex(prefix + "-short").Lock(ctx); err != nil {
		t.Fatal(err)
	}
	defer lease.Unlock()
	p.Bool("unlock %s-short", prefix)
	if p.Bool("lock %s-short 60000 0", prefix) {
		t.Error("VIOLATION: ShedLock released a lock that pawl holds")
	}
	if err := lease.Unlock(); err != nil {
		t.Error(err)
	}

	rowtest.Ticks(t, db, locks, p, prefix+"-cron", 100)
}
