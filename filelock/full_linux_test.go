package filelock_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Held locks can be renewed on a full disk, whatever the size of their records, because a renewal allocates nothing.
func TestRenewalNeedsNoSpace(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "locks")
	d := open(t, dir)
	defer d.Close()
	var holds []driver.Hold
	for size := 0; size < 6000; size += 250 {
		r := request(fmt.Sprint("value-", size), "a:1")
		r.Kind, r.Value = driver.Leader, []byte(strings.Repeat("x", size))
		p, err := d.Enter(t.Context(), r)
		if err == nil {
			_, err = p.Try(t.Context(), 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		holds = append(holds, r.Hold)
	}
	before := allocated(t, dir)
	for range 3 {
		if err := errors.Join(d.Renew(t.Context(), holds)...); err != nil {
			t.Fatal(err)
		}
	}
	if after := allocated(t, dir); after > before {
		t.Errorf("renewals have allocated %d bytes", after-before)
	}
}

// A minimum hold makes a record longer, and is stored on a full disk all the same.
func TestMinimumHoldNeedsNoSpace(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "locks")
	d := open(t, dir)
	defer d.Close()
	for size := 500; size < 6000; size += 50 {
		r := request(fmt.Sprint("note-", size), "a:1")
		r.Who.Note = strings.Repeat("x", size)
		p, err := d.Enter(t.Context(), r)
		if err == nil {
			_, err = p.Try(t.Context(), 1)
		}
		for range size / 50 % 2 { // A renewal moves the record within its file.
			err = errors.Join(err, d.Renew(t.Context(), []driver.Hold{r.Hold})[0])
		}
		before := allocated(t, filepath.Join(dir, "lock-"+r.Name))
		if err := errors.Join(err, d.Release(t.Context(), r.Hold, driver.End{Keep: 3 * time.Second})); err != nil {
			t.Fatal(err)
		}
		if after := allocated(t, filepath.Join(dir, "lock-"+r.Name)); after > before {
			t.Fatalf("the minimum hold with a note of %d bytes has allocated %d bytes", size, after-before)
		}
	}
}

// allocated returns the disk space of the files below dir.
func allocated(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := os.Stat(path)
		if err == nil {
			bytes += 512 * info.Sys().(*syscall.Stat_t).Blocks
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return bytes
}
