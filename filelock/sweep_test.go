//go:build linux || darwin || freebsd

package filelock_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// keep leaves a name taken for a while, as the result of a Once or the tick of a Schedule does.
func keep(t *testing.T, d *filelock.Driver, name string, window time.Duration) {
	t.Helper()
	if err := d.Release(t.Context(), hold(t, d, name), driver.End{Keep: window}); err != nil {
		t.Fatal(err)
	}
}

// Nobody uses the name of an expired result again, so something else must delete its file.
func TestExpiredRecordsAreDeleted(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"while the driver is used", "at Close"} {
		t.Run(when, func(t *testing.T) {
			dir := t.TempDir()
			d := open(t, dir)
			defer d.Close()
			keep(t, d, "live", time.Hour)
			for i := range 300 {
				keep(t, d, fmt.Sprint("order-", i), time.Millisecond)
			}
			testkit.Eventually(t, "only the live record is left", func() bool {
				if when == "at Close" {
					open(t, dir).Close()
				} else {
					keep(t, d, "other", 0)
				}
				return len(files(t, dir, "lock-*")) == 1
			})
			if err := try(d, "live", "b:1"); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("VIOLATION: the record that has not expired: %v, want ErrHeld", err)
			}
		})
	}
}

func TestUnknownRecordIsNeverFree(t *testing.T) {
	dir := t.TempDir()
	d := open(t, dir)
	defer d.Close()
	hold(t, d, "first")
	for i, text := range []string{"v3\n", "000000000000032 000000000000013\n" + `{"version":3}`} {
		name := fmt.Sprint("x", i)
		if err := os.WriteFile(filepath.Join(dir, "lock-"+name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := try(d, name, "a:1"); err == nil {
			t.Errorf("VIOLATION: a name with the record %q was granted", text)
		}
	}
}

// A record that could not be read again is not written.
func TestUnknownRecordEndsNoListing(t *testing.T) {
	dir := t.TempDir()
	d := open(t, dir)
	defer d.Close()
	hold(t, d, "zebra")
	if err := os.WriteFile(filepath.Join(dir, "lock-ant"), []byte("v3\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	testkit.ListsBeforeError(t, d, "zebra")
}

func TestOversizedResult(t *testing.T) {
	d := open(t, t.TempDir())
	defer d.Close()
	r := request("x", "a:1")
	r.Kind = driver.Once
	p, err := d.Enter(t.Context(), r)
	if err == nil {
		_, err = p.Try(t.Context(), 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	err = d.Release(t.Context(), r.Hold, driver.End{Keep: time.Minute, Value: make([]byte, 49<<20)})
	if !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("Release: %v, want ErrInvalid", err)
	}
	if err := d.Release(t.Context(), r.Hold, driver.End{}); err != nil {
		t.Errorf("the hold should be unchanged: %v", err)
	}
}

// An empty file may be an application's, so it stays. It says nothing about how much garbage there is.
func TestFilesWithoutHoldsEndNoSweep(t *testing.T) {
	dir := t.TempDir()
	d := open(t, dir)
	for i := range 200 {
		text := []string{"", "not a record"}[i%2]
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("lock-other-", i)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 5 {
		keep(t, d, fmt.Sprint("order-", i), time.Millisecond)
	}
	time.Sleep(5 * time.Millisecond)
	d.Close()
	if left := files(t, dir, "lock-order-*"); len(left) > 0 {
		t.Errorf("%d expired records are left", len(left))
	}
}

func TestCloseRemovesTheFIFOUnlessAHoldDependsOnIt(t *testing.T) {
	for what, pipes := range map[string]int{"released": 0, "attached": 0, "held": 1} {
		dir := t.TempDir()
		d, other := open(t, dir), open(t, dir)
		defer other.Close()
		h := hold(t, d, "x")
		var err error
		switch what {
		case "released":
			err = other.Release(t.Context(), h, driver.End{})
		case "attached":
			_, err = other.Attach(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
		}
		if err != nil {
			t.Fatal(err)
		}
		d.Close()
		if n := len(files(t, dir, filepath.Base(d.Name()))); n != pipes {
			t.Errorf("%s: %d FIFOs of the closed driver, want %d", what, n, pipes)
		}
		if err := try(other, "x", "b:1"); what != "released" && !errors.Is(err, driver.ErrHeld) {
			t.Errorf("VIOLATION: %s: after Close: %v, want ErrHeld", what, err)
		}
	}
}

func TestListingsSkipResultsWithoutTheLockFile(t *testing.T) {
	d := open(t, t.TempDir())
	defer d.Close()
	if err := d.PutResult(t.Context(), "order:1", nil, time.Hour); err != nil {
		t.Fatal(err)
	}
	defer d.BlockSteps()()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	for r, err := range d.List(ctx, "") {
		t.Errorf("List yields %v, %v", r, err)
	}
	for r, err := range d.ListResults(ctx, "@job:") {
		t.Errorf("ListResults yields %v, %v", r, err)
	}
}

// Deleting FIFOs takes a read of every record, so in a large directory several dead processes share that.
func TestLargeDirectoryIsNotReadForEachDeadProcess(t *testing.T) {
	dir := t.TempDir()
	for i := range 1000 {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("other-", i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	die := func(name string) {
		d := open(t, dir)
		hold(t, d, name)
		d.Die()
	}
	pipesAfterSweep := func() int {
		open(t, dir).Close()
		return len(files(t, dir, "pipe-*"))
	}
	die("a")
	if n := pipesAfterSweep(); n != 1 {
		t.Errorf("%d FIFOs after one death, want 1", n)
	}
	die("b")
	testkit.Eventually(t, "both FIFOs are deleted", func() bool { return pipesAfterSweep() == 0 })
}
