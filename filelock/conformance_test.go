//go:build linux || darwin || freebsd

package filelock_test

import (
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// opener opens drivers over one directory for each test.
func opener() func(t testing.TB) driver.Driver {
	var mu sync.Mutex
	dirs := make(map[testing.TB]string)
	return func(t testing.TB) driver.Driver {
		mu.Lock()
		defer mu.Unlock()
		if dirs[t] == "" {
			dirs[t] = t.TempDir()
		}
		return open(t, dirs[t])
	}
}

func open(t testing.TB, dir string) *filelock.Driver {
	t.Helper()
	d, err := filelock.Open(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestConformance(t *testing.T) {
	drivertest.Run(t, drivertest.Harness{
		Open: opener(), Kinds: testkit.AllKinds, MinTTL: 2 * time.Second,
		WriterFirst: true, Lost: true, Wanted: true,
		Kill: func(_ testing.TB, d driver.Driver) { d.(*filelock.Driver).Die() },
	})
}

// Where the kernel does not tell of updates on pipes, the same holds, a little later.
func TestPolling(t *testing.T) {
	open := opener()
	h := drivertest.Harness{
		Open:  func(t testing.TB) driver.Driver { d := open(t); d.(*filelock.Driver).Poll(); return d },
		Kinds: testkit.AllKinds, WriterFirst: true, Lost: true, Wanted: true,
		Kill: func(_ testing.TB, d driver.Driver) { d.(*filelock.Driver).Die() },
	}
	for _, r := range drivertest.Rules() {
		if r.Area == "death" || r.Area == "waiting" && r.Name != "a long wait does not wear out" &&
			r.Applies(h, h.Open(t)) {
			t.Run(r.String(), func(t *testing.T) {
				t.Parallel()
				r.Check(t, h)
			})
		}
	}
}

func TestClient(t *testing.T) {
	clienttest.Run(t, clienttest.Harness{Open: opener(), Kinds: testkit.AllKinds, MinTTL: 2 * time.Second})
}
