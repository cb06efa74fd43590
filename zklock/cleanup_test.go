package zklock_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// This server deletes no container, like one that cannot keep up.
func TestDriverDeletesItsIdleDirectories(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{Java: []string{"-Dznode.container.checkIntervalMs=3600000"}})
	conn, d, other := connect(t, s.Addr, time.Minute), open(t, url(s.Addr), nil), open(t, url(s.Addr), nil)
	use := func(kind driver.Kind, name string) int64 {
		h, _ := acquire(t, d, request(kind, name, time.Minute))
		release(t, d, h)
		return h.Token
	}
	useElsewhere := func(name string) {
		h, _ := acquire(t, other, request(driver.Exclusive, name, time.Minute))
		release(t, other, h)
	}
	held, _ := acquire(t, d, request(driver.Exclusive, "held", time.Minute))
	makePersistent(t, conn, "/locks/persistent")
	use(driver.Exclusive, "persistent")
	use(driver.Exclusive, "replaced")
	deleteAll(t, conn, "/locks/replaced")
	makePersistent(t, conn, "/locks/replaced")
	useElsewhere("replaced")
	mutexToken := use(driver.Exclusive, "mutex")
	permitToken := use(driver.Permits, "semaphore")
	for range 70 {
		use(driver.Exclusive, fresh())
	}

	want := []string{"held", "persistent", "replaced", "semaphore"}
	testkit.Eventually(t, "the idle directories are gone", func() bool {
		return len(childrenOf(t, conn, "/locks")) <= len(want) && len(childrenOf(t, conn, "/locks/semaphore")) == 0
	})
	if got := slices.Sorted(slices.Values(childrenOf(t, conn, "/locks"))); !slices.Equal(got, want) {
		t.Errorf("the directories %q are left, want %q", got, want)
	}
	if token := use(driver.Exclusive, "mutex"); token <= mutexToken {
		t.Errorf("VIOLATION: the mutex's token %d follows %d", token, mutexToken)
	}
	if token := use(driver.Permits, "semaphore"); token <= permitToken {
		t.Errorf("VIOLATION: the semaphore's token %d follows %d", token, permitToken)
	}
	release(t, d, held)
	testkit.Eventually(t, "the directory of the long hold is gone", func() bool {
		return !slices.Contains(childrenOf(t, conn, "/locks"), "held")
	})
}

func TestCleanupDoesNotReadHeldDirectories(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	d := open(t, url(p.Addr), nil)
	const holds = 40
	for range holds {
		h, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Minute))
		defer release(t, d, h)
	}
	p.Counts()
	time.Sleep(3 * time.Second) // Each directory is due at least once.
	// The last acquisitions may still read the czxid of their directories.
	if reads := p.Counts()[zktest.Exists]; reads > holds/10 {
		t.Errorf("%d reads of %d directories that the driver holds", reads, holds)
	}
}
