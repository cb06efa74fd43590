//go:build linux || darwin || freebsd

package filelock

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// Whatever somebody writes into the file of a name is a record, or an error that says what to do.
func FuzzRecord(f *testing.F) {
	f.Add([]byte("000000000000032 000000000000050\n" + `{"name":"eA==","kind":1,"last":7,"line":"a:1 P 1 1 0 "}`))
	f.Add([]byte("000000000000032 000000000000040\n" + `{"name":"eA==","kind":5,"last":7,"line":"a:1 P 1"}`))
	f.Add([]byte("000000000000033 999999999999999\n{}"))
	f.Add([]byte("-00000000000001 -00000000000001\n{}"))
	dir := f.TempDir()
	d, err := Open(dir, nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := os.WriteFile(filepath.Join(dir, "lock-x"), b, 0o600); err != nil {
			t.Fatal(err)
		}
		file, r, err := d.openRecord("lock-x", "x")
		if err != nil {
			return
		}
		defer file.close()
		r.Try(state.Step{HoldsEndWithProcess: true, Alive: func(string) bool { return true }},
			driver.Request{Hold: driver.Hold{Kind: driver.Permits, Name: "x", ID: "b:1", Permits: 1}, Limit: 3,
				Wait: true}, 1, grace)
		if queue, ok := parseQueue(formatQueue(r.Queue)); !ok || len(queue) != len(r.Queue) {
			t.Errorf("a line of %d is read as one of %d", len(r.Queue), len(queue))
		}
	})
}
