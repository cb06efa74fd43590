package zklock_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestScheduleAfterRestart(t *testing.T) {
	t.Parallel()
	name, tick := fresh(), time.Now().Truncate(24*time.Hour)
	for process := range 2 {
		p := proxied(t)
		run, err := client(t, p.Addr, time.Minute).Schedule(name, 24*time.Hour).Try(t.Context(), tick)
		if process == 0 && err != nil {
			t.Fatal(err)
		}
		if process == 1 && !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("VIOLATION: the tick that ran before the restart: %v", err)
		}
		if err == nil {
			if err := errors.Join(run.End(true), p.EndSession()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestResultLooksLikeAMutexToOtherClients(t *testing.T) {
	t.Parallel()
	conn, d := connect(t, server.Addr, time.Minute), open(t, url(server.Addr), nil)
	h, _ := acquire(t, d, request(driver.Once, fresh(), time.Minute))
	if err := d.Release(t.Context(), h, driver.End{Keep: time.Minute}); err != nil {
		t.Fatal(err)
	}
	if nodes := childrenOf(t, conn, "/locks/"+h.Name); len(nodes) != 1 || !strings.HasSuffix(nodes[0], "-lock-0000000000") {
		t.Errorf("VIOLATION: Curator does not count the result %q", nodes)
	}
}

// Expired results go although nobody uses their names again, and although their writer is gone.
func TestExpiredResultsAreDeleted(t *testing.T) {
	t.Parallel()
	root := "/" + fresh()
	conn, writer := connect(t, server.Addr, time.Minute), open(t, "zk://"+server.Addr+root, nil)
	makePersistent(t, conn, root)
	for i := range 21 {
		h, _ := acquire(t, writer, request(driver.Once, fmt.Sprint("r", i), time.Minute))
		end := driver.End{Keep: time.Second, Value: []byte("result")}
		if i == 0 {
			end.Keep = time.Hour
		}
		if err := writer.Release(t.Context(), h, end); err != nil {
			t.Fatal(err)
		}
	}
	writer.Close()
	d := open(t, "zk://"+server.Addr+root, nil)
	_, err := try(t, d, request(driver.Once, "r0", time.Minute))
	wantIs(t, "a recorded name", err, driver.ErrDone)
	testkit.Eventually(t, "only the live result and its index entry are left", func() bool {
		return len(childrenOf(t, conn, root)) == 2 && len(childrenOf(t, conn, root+"/%expiry")) == 1
	})
	if _, err := try(t, d, request(driver.Once, "r0", time.Minute)); !errors.Is(err, driver.ErrDone) {
		t.Errorf("VIOLATION: a live result after the cleanup: %v", err)
	}
}

// A bucket is due early if its writer's clock is behind.
func TestLiveResultInADueBucketIsNoFailure(t *testing.T) {
	t.Parallel()
	root := "/" + fresh()
	conn, d := connect(t, server.Addr, time.Minute), open(t, "zk://"+server.Addr+root, nil)
	h, _ := acquire(t, d, request(driver.Once, "live", time.Minute))
	if err := d.Release(t.Context(), h, driver.End{Keep: time.Hour}); err != nil {
		t.Fatal(err)
	}
	result := childrenOf(t, conn, root+"/live")[0]
	root = "/" + fresh() // without a later bucket or another sweeper
	bucket := root + "/%expiry/1"
	makePersistent(t, conn, root, root+"/%expiry", bucket)
	if _, err := conn.Create(bucket+"/"+result, []byte("live"), 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	scheduled, err := zklock.SweepOnce(t.Context(), open(t, "zk://"+server.Addr+root, nil))
	if err != nil || !scheduled {
		t.Errorf("the sweep returned %v, and scheduled another: %v; want no error and a retry", err, scheduled)
	}
	if len(childrenOf(t, conn, bucket)) != 1 {
		t.Error("VIOLATION: the entry of a live result was deleted")
	}
}

// Another process may delete a bucket of the expiry index at any time.
func TestResultWithoutItsBucket(t *testing.T) {
	t.Parallel()
	root := "/" + fresh()
	conn, d := connect(t, server.Addr, time.Minute), open(t, "zk://"+server.Addr+root, nil)
	for range 3 {
		h, _ := acquire(t, d, request(driver.Once, fresh(), time.Minute))
		if err := d.Release(t.Context(), h, driver.End{Keep: 24 * time.Hour}); err != nil {
			t.Fatal(err)
		}
		_, err := try(t, d, request(driver.Once, h.Name, time.Minute))
		wantIs(t, "a recorded name", err, driver.ErrDone)
		if !deleteAll(t, conn, root+"/%expiry") {
			t.Fatal("there is no index")
		}
	}
}

// Applications with different credentials share a root, and the first one to record a result owns the expiry index.
func TestResultBesideAnotherUsersIndex(t *testing.T) {
	t.Parallel()
	root := "/" + fresh()
	makePersistent(t, connect(t, server.Addr, time.Minute), root)
	for _, user := range []string{"first", "second"} {
		d := open(t, "zk://"+user+":secret@"+server.Addr+root, nil)
		for range 2 { // the driver first creates the bucket, and then assumes that it exists
			h, _ := acquire(t, d, request(driver.Once, fresh(), time.Minute))
			if err := d.Release(t.Context(), h, driver.End{Keep: 24 * time.Hour}); err != nil {
				t.Fatalf("VIOLATION: the result of the %s user is not recorded: %v", user, err)
			}
			_, err := try(t, d, request(driver.Once, h.Name, time.Minute))
			wantIs(t, "a recorded name", err, driver.ErrDone)
		}
	}
}

func TestResultLimit(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	d := open(t, url(p.Addr), nil)
	limit := driver.LimitsOf(d).Result
	h, _ := acquire(t, d, request(driver.Once, fresh()+strings.Repeat("\x00", 4000), time.Minute))
	err := d.Release(t.Context(), h, driver.End{Keep: time.Minute, Value: make([]byte, limit+1)})
	wantIs(t, "a result beyond the limit", err, driver.ErrInvalid)

	// The largest result fits beside the longest name, and a repeated release finds that it was applied.
	p.CutReply(zktest.Multi)
	testkit.Eventually(t, "the release succeeds", func() bool {
		return d.Release(context.Background(), h, driver.End{Keep: time.Minute, Value: make([]byte, limit)}) == nil
	})
	_, err = try(t, d, request(driver.Once, h.Name, time.Minute))
	if done := new(driver.DoneError); !errors.As(err, &done) || len(done.Value) != limit {
		t.Errorf("VIOLATION: the result is not recorded whole: %v", err)
	}
}

// A short-lived process sweeps only once.
func TestCloseWarnsOfAFailedSweep(t *testing.T) {
	t.Parallel()
	conn, root := connect(t, server.Addr, time.Minute), "/"+fresh()
	makePersistent(t, conn, root)
	if _, err := conn.Create(root+"/%expiry", nil, 0, zk.WorldACL(zk.PermCreate)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "Close warns", func() bool { // On a busy machine, Close may not wait for the sweep.
		log := make(lines, 8)
		d := open(t, "zookeeper://"+server.Addr+root, &zklock.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
		if _, err := d.Enter(t.Context(), request(driver.Once, "a", time.Minute)); err != nil {
			t.Fatal(err)
		}
		d.Close()
		return len(log) > 0 && strings.Contains(<-log, "cleanup failed")
	})
}
