package shedlock_test

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// The tests run themselves as the other service: a process that does to the table what ShedLock 7 is documented to do,
// with statements of its own, its own clock and zone. Package interop does the same with ShedLock itself.
func TestMain(m *testing.M) {
	if dsn := os.Getenv("PAWL_PEER_DSN"); dsn != "" {
		servePeer(os.Getenv("PAWL_PEER_DRIVER"), dsn, os.Getenv("PAWL_PEER_CLOCK") == "database")
		return
	}
	os.Exit(m.Run())
}

// startPeer starts the other service. It labels each hold "vm", as ShedLock labels all holds of a host alike. It responds
// true or false to "lock NAME AT_MOST AT_LEAST", "extend NAME AT_MOST" and "unlock NAME".
func startPeer(t *testing.T, db rowtest.Database, clock string) *testkit.Peer {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "PAWL_PEER_DSN="+db.Server.DSN, "PAWL_PEER_DRIVER="+db.Server.Driver,
		"PAWL_PEER_CLOCK="+clock, "TZ=America/New_York")
	return testkit.StartPeer(t, cmd, 30*time.Second)
}

func testOtherProgramsAreExcluded(t *testing.T, db rowtest.Database) {
	newYork, err := time.LoadLocation("America/New_York")
	if err != nil {
		t.Fatal(err)
	}
	for clock, opts := range map[string]tables.ShedLock{
		"database": {Table: "shedlock"},
		"client":   {Table: "shedlock", ClientClock: newYork},
	} {
		t.Run(clock, func(t *testing.T) {
			db.Exec(t, "DROP TABLE IF EXISTS shedlock") // pawl refuses the rows of another clock.
			if db.Dialect == sqltx.MySQL {              // as ShedLock's documentation has it
				db.Exec(t,
					"CREATE TABLE IF NOT EXISTS shedlock (name VARCHAR(64) NOT NULL, lock_until TIMESTAMP(3) NOT "+
						"NULL, locked_at TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), "+
						"locked_by VARCHAR(255) NOT NULL, PRIMARY KEY (name))")
			} else {
				db.Create(t, opts)
			}
			testPeer(t, db, startPeer(t, db, clock), rowtest.Open(t, db.URL, opts), clock+"-")
		})
	}
}

func testPeer(t *testing.T, db rowtest.Database, p *testkit.Peer, d *tables.Driver, prefix string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	locks := pawl.New(d)
	defer locks.Close()

	// Pawl has it, then the peer, then pawl again.
	job := prefix + "job"
	lease, err := locks.Mutex(job).TryLock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if p.Bool("lock %s 60000 0", job) {
		t.Error("VIOLATION: the peer acquired a lock that pawl holds")
	}
	if p.Bool("extend %s 60000", job) || p.Bool("unlock %s", job) {
		t.Error("VIOLATION: the peer touched what it does not hold")
	}
	if err := lease.Unlock(); err != nil {
		t.Fatal(err)
	}
	if !p.Bool("lock %s 60000 0", job) {
		t.Error("the peer could not acquire a free lock")
	}
	var held *pawl.HeldError
	if _, err := locks.Mutex(job).TryLock(ctx); !errors.As(err, &held) || held.Holder.Label != "vm" ||
		held.Remaining <= 30*time.Second || held.Remaining > time.Minute {
		t.Errorf("VIOLATION: what the peer holds: %v, %+v", err, held)
	}
	waiting := make(chan error, 1)
	go func() {
		l, err := locks.Mutex(job).Lock(ctx)
		if err == nil {
			lease = l
		}
		waiting <- err
	}()
	select {
	case err := <-waiting:
		t.Errorf("%spawl did not wait: %v", testkit.ViolationIf(err == nil), err)
	case <-time.After(300 * time.Millisecond):
	}
	if !p.Bool("extend %s 60000", job) || !p.Bool("unlock %s", job) {
		t.Error("VIOLATION: the peer lost what it held")
	}
	if err := <-waiting; err != nil {
		t.Fatal(err)
	}
	if err := lease.Unlock(); err != nil {
		t.Fatal(err)
	}
	mark := db.Placeholder()
	if n := db.Count(t, "SELECT COUNT(*) FROM shedlock WHERE name = "+mark+" AND locked_at <= lock_until",
		job); n != 1 {
		t.Errorf("%d rows of the job: want the one that stays", n)
	}

	rowtest.MinHolds(t, locks, p, prefix)

	// pawl acquires after the peer's hold expires, and the peer's late release has no effect.
	if !p.Bool("lock %sshort 50 0", prefix) {
		t.Error("the peer could not acquire a free lock")
	}
	lease, err = locks.With(pawl.Options{TTL: 3 * time.Second}).Mutex(prefix + "short").Lock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if p.Bool("extend %sshort 60000", prefix) || p.Bool("unlock %sshort", prefix) {
		t.Errorf("%sthe peer touched what it lost", testkit.ViolationIf(lease.Err() == nil))
	}
	if lease.Err() != nil {
		t.Errorf("the lease: %v", lease.Err())
	}

	// Whoever frees by the name alone, as ShedLock before 7 does by the client's clock, ends pawl's hold. It is told.
	db.Exec(t, "UPDATE shedlock SET lock_until = locked_at WHERE name = "+mark, prefix+"short")
	select {
	case <-lease.Done():
	case <-time.After(20 * time.Second):
		t.Error("the loss was not noticed")
	}
	if !p.Bool("lock %sshort 60000 0", prefix) {
		t.Error("the peer could not take what was freed")
	}
	lease.Unlock()
	if p.Bool("lock %sshort 60000 0", prefix) {
		t.Error("VIOLATION: the Unlock of a lost lease released the peer's hold")
	}

	rowtest.Ticks(t, db, locks, p, prefix+"cron", 40)

	// What the row has no room for is refused at once.
	if _, err := pawl.Once(ctx, locks, prefix+"once", time.Hour, func(context.Context) (int, error) {
		return 0, nil
	}); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("Once: %v", err)
	}
	if _, err := d.Enter(ctx, driver.Request{Hold: driver.Hold{Kind: driver.Fair, Name: "x", ID: "x"}}); !errors.Is(err,
		errors.ErrUnsupported) {
		t.Errorf("a fair lock: %v", err)
	}
}

// servePeer is the peer's process.
func servePeer(name, dsn string, database bool) {
	db, err := sql.Open(name, dsn)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close()
	seen, since := make(map[string]bool), make(map[string]time.Time) // the rows it knows, and the end of each minimum
	for s := bufio.NewScanner(os.Stdin); s.Scan(); {
		var verb, job string
		var most, least int64
		fmt.Sscan(s.Text(), &verb, &job, &most, &least)
		begun := time.Now().Truncate(time.Millisecond)
		wall := func(t time.Time) string { return "TIMESTAMP '" + t.Format("2006-01-02 15:04:05.000") + "'" }
		now := wall(begun)
		until := wall(begun.Add(time.Duration(most) * time.Millisecond))
		atLeast := wall(since[job])
		same := fmt.Sprintf("name = '%s' AND locked_by = 'vm'", job)
		switch {
		case database && name == "mysql":
			now = "UTC_TIMESTAMP(3)"
			until = fmt.Sprintf("TIMESTAMPADD(MICROSECOND, %d * 1000, %s)", most, now)
			atLeast = fmt.Sprintf("TIMESTAMPADD(MICROSECOND, %d * 1000, locked_at)", since[job].UnixMilli())
		case database:
			now = "timezone('utc', CURRENT_TIMESTAMP)"
			until = fmt.Sprintf("%s + interval '%d milliseconds'", now, most)
			atLeast = fmt.Sprintf("locked_at + interval '%d milliseconds'", since[job].UnixMilli())
		}
		var statements []string
		switch verb {
		case "lock":
			insert := fmt.Sprintf("INTO shedlock (name, lock_until, locked_at, locked_by) VALUES ('%s', %s, %s, 'vm')",
				job, until, now)
			set := fmt.Sprintf("SET lock_until = %s, locked_at = %s, locked_by = 'vm' WHERE", until, now)
			switch {
			case name == "pgx" && !seen[job]:
				statements = []string{fmt.Sprintf("INSERT %s ON CONFLICT (name) DO UPDATE %s shedlock.lock_until <= %s",
					insert, set, now)}
			case !seen[job]:
				statements = []string{"INSERT IGNORE " + insert,
					fmt.Sprintf("UPDATE shedlock %s name = '%s' AND lock_until <= %s", set, job, now)}
			default:
				statements = []string{fmt.Sprintf("UPDATE shedlock %s name = '%s' AND lock_until <= %s", set, job, now)}
			}
			seen[job] = true
		case "extend":
			statements = []string{fmt.Sprintf("UPDATE shedlock SET lock_until = %s WHERE %s AND lock_until > %s", until,
				same, now)}
		case "unlock":
			statements = []string{
				fmt.Sprintf("UPDATE shedlock SET lock_until = CASE WHEN %[1]s > %[2]s THEN %[1]s ELSE %[2]s END "+
					"WHERE %[3]s", atLeast, now, same)}
		}
		done := false
		for _, statement := range statements {
			r, err := db.Exec(statement)
			if err != nil {
				fmt.Println(strings.ReplaceAll(err.Error(), "\n", " "), statement)
				return
			}
			if n, _ := r.RowsAffected(); n > 0 {
				done = true
				break
			}
		}
		if done && verb == "lock" {
			if since[job] = begun.Add(time.Duration(least) * time.Millisecond); database {
				since[job] = time.UnixMilli(least)
			}
		}
		fmt.Println(done)
	}
}
