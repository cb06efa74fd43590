package sqlite_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

func count(t *testing.T, query string) (n int) {
	t.Helper()
	db := pool(t, waitForLock)
	defer db.Close()
	if err := db.QueryRow(query).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

// storeResults leaves a file as a boot that began some time before this one would have left it. It has n results that
// last another hour, behind them one that has expired, and a hold.
func storeResults(t *testing.T, n int, earlier time.Duration) {
	d := open(t)
	once := hold(t, d, driver.Once, "result")
	hold(t, d, driver.Exclusive, "z held")
	err := errors.Join(d.Release(t.Context(), once, driver.End{Keep: time.Hour, Value: []byte("42")}), d.Close())
	if err != nil {
		t.Fatal(err)
	}
	exec(t, fmt.Sprintf(`
		UPDATE pawl_lock SET until = until + %[2]d, state = json_set(state, '$.holds[0].until', until + %[2]d);
		UPDATE pawl_lock SET state = json_set(state, '$.holds[0].since', 1) WHERE kind <> 7;
		WITH RECURSIVE i(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM i WHERE n < %[1]d)
		INSERT INTO pawl_lock SELECT CAST('result ' || n AS BLOB), kind, lim, last, until, state
		FROM i, (SELECT * FROM pawl_lock WHERE kind = 7);
		INSERT INTO pawl_lock SELECT CAST('y expired' AS BLOB), kind, lim, last, until,
			json_set(state, '$.holds[0].kept', 1) FROM pawl_lock WHERE kind = 7 LIMIT 1;
		UPDATE pawl_lock_state SET boot = 'earlier';
		CREATE TABLE rewritten (name BLOB);
		CREATE TRIGGER count_writes AFTER INSERT ON pawl_lock BEGIN INSERT INTO rewritten VALUES (new.name); END`,
		n, earlier.Microseconds()))
}

func mustBeDone(t *testing.T, d driver.Driver, name string) {
	t.Helper()
	_, err := acquire(t.Context(), d, driver.Once, name)
	done, ok := errors.AsType[*driver.DoneError](err)
	if !ok || string(done.Value) != "42" || done.Remaining < 50*time.Minute {
		t.Fatalf("VIOLATION: the result of %q is lost or expires early: %#v", name, err)
	}
	if done.Remaining > time.Hour+time.Second {
		t.Errorf("the result of %q lasts %v, want an hour", name, done.Remaining)
	}
}

func TestRebootDoesNotRewriteEveryResult(t *testing.T) {
	t.Parallel()
	const results = 3000
	storeResults(t, results, 24*time.Hour)
	d := open(t)
	hold(t, d, driver.Exclusive, "job")
	if n := count(t, "SELECT count(*) FROM rewritten"); n > results/2 {
		t.Errorf("the first acquisition has written %d rows", n)
	}
	// Readers trust the row of a hold once the boot is theirs.
	if count(t, "SELECT until FROM pawl_lock WHERE name = CAST('z held' AS BLOB)") != 0 {
		t.Error("the row of a hold was not converted")
	}
	mustBeDone(t, d, "result 1")
	mustBeDone(t, open(t), "result 999")
	exec(t, `INSERT INTO pawl_lock SELECT CAST('y unused' AS BLOB), kind, lim, last, until, state FROM pawl_lock
		WHERE name = CAST('y expired' AS BLOB)`)
	if _, err := acquire(t.Context(), d, driver.Once, "y expired"); err != nil {
		t.Errorf("a result that has expired by the wall clock: %v", err)
	}
	const unused = "SELECT count(*) FROM pawl_lock WHERE name = CAST('y unused' AS BLOB)"
	for end := time.Now().Add(time.Minute); count(t, unused) > 0; {
		if time.Now().After(end) {
			t.Fatal("cleanup does not delete an expired result of the earlier boot")
		}
		if err := d.Release(t.Context(), hold(t, d, driver.Exclusive, "busy"), driver.End{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	mustBeDone(t, d, "result 999")
}

// The file comes from a machine that was started later than this one.
func TestRebootConvertsResultsThatWouldExpireEarly(t *testing.T) {
	t.Parallel()
	storeResults(t, 1500, -30*time.Minute)
	d := open(t)
	hold(t, d, driver.Exclusive, "job")
	mustBeDone(t, d, "result 999")
}

func TestRaiseAffectsOneNameAfterAReboot(t *testing.T) {
	t.Parallel()
	before := open(t)
	h := hold(t, before, driver.Exclusive, "raised")
	raised := time.Now().AddDate(1, 0, 0).UnixMicro()
	if err := errors.Join(before.Raise(t.Context(), h, raised), before.Close()); err != nil {
		t.Fatal(err)
	}
	exec(t, `UPDATE pawl_lock_state SET boot = 'earlier'; UPDATE pawl_lock SET state = json_set(state, '$.holds[0].since', 1)`)

	after := open(t)
	if token := hold(t, after, driver.Exclusive, "raised").Token; token <= raised {
		t.Errorf("VIOLATION: token %d after %d", token, raised)
	}
	if ahead := time.Until(time.UnixMicro(hold(t, after, driver.Exclusive, "other").Token)); ahead > time.Hour {
		t.Errorf("the token of another name is %v ahead of the clock", ahead)
	}
}
