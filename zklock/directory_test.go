package zklock_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// TestNamesLeaveNothing: the directories of names that nobody uses any more go by themselves.
func TestNamesLeaveNothing(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{})
	conn := connect(t, s.Addr, 20*time.Second)
	if _, err := conn.Create("/locks", nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	locks := client(t, s.Addr, 20*time.Second)
	for i := range 300 {
		var l pawl.Locker = locks.Mutex(fresh())
		if i%3 == 0 {
			l = locks.Semaphore(fresh(), 3)
		}
		lease, err := l.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := lease.Unlock(); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "all directories are gone", func() bool { return len(childrenOf(t, conn, "/locks")) == 0 })
}

// TestNestedNames do not disturb each other, nor a Curator client that counts every child.
func TestNestedNames(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	d := open(t, url(server.Addr), nil)
	base := fresh()
	var holds []driver.Hold
	for _, name := range []string{base, base + "/0", base + "/0/1", base + "/locks", base + "/leases"} {
		h, _ := acquire(t, d, request(driver.Exclusive, name, time.Minute))
		holds = append(holds, h)
	}
	if got := childrenOf(t, conn, "/locks/"+base); len(got) != 1 {
		t.Errorf("the lock %q has the children %q", base, got)
	}
	for _, h := range holds {
		if err := d.Release(t.Context(), h, driver.End{}); err != nil {
			t.Error(err)
		}
	}
}

// TestNULInAName works, as every byte does.
func TestNULInAName(t *testing.T) {
	t.Parallel()
	locks := client(t, server.Addr, 20*time.Second)
	name := fresh() + "\x00/../\xff"
	if err := locks.Mutex(name).Do(t.Context(), func(context.Context) error {
		for r, err := range locks.List(t.Context(), name[:5]) {
			if err != nil {
				return err
			}
			if r.Name == name {
				return nil
			}
		}
		return errors.New("the name is not listed")
	}); err != nil {
		t.Error(err)
	}
}

// TestFreshRoot is made, as are the directories above it.
func TestFreshRoot(t *testing.T) {
	t.Parallel()
	root := "/" + fresh() + "/deep/down"
	d := open(t, "zk://"+server.Addr+root, nil)
	if r, err := d.Inspect(t.Context(), "a"); err != nil || len(r.Holds) > 0 {
		t.Errorf("Inspect under a root that does not exist: %+v, %v", r, err)
	}
	for range d.List(t.Context(), "") {
		t.Error("List under a root that does not exist yields something")
	}
	acquire(t, d, request(driver.Exclusive, "a", time.Minute))
	conn := connect(t, server.Addr, 20*time.Second)
	if got := childrenOf(t, conn, root+"/a"); len(got) != 1 {
		t.Errorf("the children of %s/a are %q", root, got)
	}
}

// Servers remove empty directories at any time, here at the worst.
func TestDeletedParentsAreCreatedAgain(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	name := fresh()
	stop := make(chan struct{})
	gone := make(chan int, 1)
	go func() {
		n := 0
		for {
			select {
			case <-stop:
				gone <- n
				return
			default:
			}
			for _, sub := range []string{"/locks", "/leases", ""} {
				if conn.Delete("/locks/"+name+sub, -1) == nil {
					n++
				}
			}
		}
	}()
	var inside, cycles atomic.Int32
	done := make(chan error, 4)
	for i := range 4 {
		locks := client(t, server.Addr, 20*time.Second)
		go func() {
			for range 40 {
				var l pawl.Locker = locks.Mutex(name + "")
				if i >= 2 {
					l = locks.Semaphore(name+"", 1)
				}
				lease, err := l.Lock(context.Background())
				if errors.Is(err, pawl.ErrMismatch) {
					continue
				}
				if err != nil {
					done <- err
					return
				}
				if inside.Add(1) > 1 {
					done <- errors.New("VIOLATION: two are inside")
					return
				}
				cycles.Add(1)
				inside.Add(-1)
				if err := lease.Unlock(); err != nil {
					done <- err
					return
				}
			}
			done <- nil
		}()
	}
	for range 4 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	close(stop)
	if n := <-gone; n == 0 || cycles.Load() == 0 {
		t.Errorf("%d directories were deleted during %d cycles: nothing was tested", n, cycles.Load())
	}
}

// TestNodesDeletedByHand: whatever an operator deletes, at whatever moment, nobody hangs and nothing is left.
func TestNodesDeletedByHand(t *testing.T) {
	t.Parallel()
	random := testkit.NewRandom(1)
	conn := connect(t, server.Addr, 20*time.Second)
	name := fresh()
	stop := make(chan struct{})
	var deleter, wg sync.WaitGroup
	deleted := 0
	deleter.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(random.Duration(5 * time.Millisecond)):
			}
			children, _, err := conn.Children("/locks/" + name)
			if err == nil && len(children) > 0 && conn.Delete("/locks/"+name+"/"+children[random.IntN(len(children))],
				-1) == nil {
				deleted++
			}
		}
	})
	for range 4 {
		m := client(t, server.Addr, 20*time.Second).FairMutex(name)
		wg.Go(func() {
			for range 60 {
				lease, err := m.Lock(ctxFor(t, testTimeout))
				if err != nil {
					t.Errorf("Lock: %v", err)
					return
				}
				time.Sleep(random.Duration(3 * time.Millisecond))
				lease.Unlock()
			}
		})
	}
	wg.Wait()
	close(stop)
	deleter.Wait()
	if deleted < 10 {
		t.Errorf("only %d nodes were deleted: nothing was tested", deleted)
	}
	testkit.Eventually(t, "no child is left", func() bool { return len(childrenOf(t, conn, "/locks/"+name)) == 0 })
}
