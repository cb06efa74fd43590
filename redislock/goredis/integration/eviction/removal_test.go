package eviction_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// These tests show that a backup brings nothing back that has ended, and does not stay.

func TestNothingComesBackAfterItsRemoval(t *testing.T) {
	for _, evictedBefore := range []bool{false, true} {
		d := oneServer(t, "volatile-lru")
		mine, operator := locksOver(t, d.open(t)), locksOver(t, d.goRedis(t))
		evict := func() {
			if evictedBefore {
				locktest.EvictAll(t, d.primaries...)
			}
		}

		wantOnce(t, mine, "payment", 1, 1)
		evict()
		info, err := operator.Inspect(t.Context(), "payment")
		if err != nil || info.Result == nil {
			t.Fatalf("Inspect: %+v, %v", info, err)
		}
		must(t, "DeleteResult", operator.DeleteResult(t.Context(), "payment", info.Result.ID, nil))
		wantOnce(t, mine, "payment", 2, 2)

		for kind, locks := range kinds {
			holder, _ := locks(mine, kind)
			_, rival := locks(operator, kind)
			lease := acquire(t, holder)
			evict()
			must(t, "Steal of "+kind, operator.Steal(t.Context(), kind, holdersOf(t, operator, kind)[0]))
			if err := mine.renew(t, kind, lease); !errors.Is(err, driver.ErrNotHeld) {
				t.Errorf("%s%s: Renew after a force-release: %v", testkit.ViolationIf(err == nil), kind, err)
			}
			acquire(t, rival)
		}

		d.primaries[0].Do("FLUSHDB")
		wantOnce(t, mine, "payment", 3, 3)
		acquire(t, locksOver(t, d.open(t)).Mutex("mutex"))
	}
}

// A process of an earlier release keeps no backups, and removes none. Commands do what it would.
func TestRefusalBacksUpNoHoldOfAnother(t *testing.T) {
	d := oneServer(t, "volatile-lru")
	s, orders := d.primaries[0], locksOver(t, d.open(t)).Mutex("orders")
	s.Do("HSET", "pawl:{orders}", "old:1", "1790000000000000", "who", "{}")
	s.Do("PEXPIRE", "pawl:{orders}", "600000")
	wantHeld(t, "the hold of another", orders)
	s.Do("DEL", "pawl:{orders}")
	acquire(t, orders)
}

func TestJobGoesOnWithoutItsZone(t *testing.T) {
	d := oneServer(t, "volatile-lru")
	job, runs := locksOver(t, d.open(t)).Schedule("report", time.Second), 0
	ctx, stop := context.WithTimeout(t.Context(), testkit.Timeout)
	defer stop()
	err := job.Run(ctx, func(context.Context) error {
		d.primaries[0].Do("DEL", "pawl:{report@zone}", "pawl:backups:pawl:{report@zone}")
		locktest.EvictAll(t, d.primaries...)
		if runs++; runs == 3 {
			stop()
		}
		return nil
	})
	if runs != 3 {
		t.Errorf("Run has returned %v after %d runs", err, runs)
	}
}

func TestExpiredBackupsGoAlthoughTheirWriterHasCrashed(t *testing.T) {
	t.Parallel()
	d := oneServer(t, "volatile-lru")
	d.open(t) // another process, which does nothing

	const brief = 2 * time.Second
	crashed := d.open(t)
	for i := range 250 {
		r := driver.Request{Hold: driver.Hold{Kind: testkit.AllKinds[i%len(testkit.AllKinds)], Name: fmt.Sprint("name", i),
			ID: fmt.Sprint("crashed:", i), Permits: 1, TTL: brief}, Limit: 1, Notify: func(driver.Signal) {}}
		p, err := crashed.Enter(t.Context(), r)
		if err == nil {
			_, err = p.Try(t.Context(), 1)
		}
		must(t, "Try", err)
	}
	must(t, "PutResult", crashed.(driver.ResultStore).PutResult(t.Context(), "payment", []byte("1"), brief))
	crashed.Close()
	if backups(d.primaries...) == nil {
		t.Fatal("there are no backups")
	}
	testkit.Eventually(t, "a server without backups", func() bool { return backups(d.primaries...) == nil })
}

func TestBackupEndsWithItsHold(t *testing.T) {
	d := oneServer(t, "volatile-lru")
	brief := locksOver(t, d.open(t)).With(pawl.Options{TTL: 2 * time.Second, NoKeepalive: true})
	lease := acquire(t, brief.Mutex("orders"))
	locktest.EvictAll(t, d.primaries...)
	next, err := locksOver(t, d.open(t)).Mutex("orders").Lock(t.Context())
	defer next.Unlock()
	if err != nil || lease.Err() == nil {
		t.Errorf("%sLock has returned %v, and the first lease has the error %v", testkit.ViolationIf(err == nil), err, lease.Err())
	}
}
