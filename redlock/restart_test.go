package redlock_test

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

// A holder with a bare majority loses its lease if one of those members restarts empty. It may still be working, so its
// remaining vote must keep others out until its deadline.
func TestRestartLeavesLostHolderItsTimeToStop(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const ttl = 3 * time.Second
		members := []*memlock.Driver{memlock.New(), memlock.New(), memlock.New()}
		mutex := func(ds ...driver.Driver) *pawl.Mutex {
			d := ds[0]
			if len(ds) > 1 {
				d = redlock.New(ds, &redlock.Options{MaxTTL: ttl})
			}
			c := pawl.New(d).With(pawl.Options{TTL: ttl})
			t.Cleanup(func() { c.Close() })
			return c.Mutex("m")
		}
		process := func() *pawl.Mutex { return mutex(members[0].Share(), members[1].Share(), members[2].Share()) }

		rivalVote, err := mutex(members[0].Share()).TryLock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		lease, err := process().TryLock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		members[1].Wipe()
		<-lease.Done()
		if err := rivalVote.Unlock(); err != nil {
			t.Fatal(err)
		}

		next, err := process().Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer next.Unlock()
		if early := time.Until(lease.Deadline()); early > 0 {
			t.Errorf("VIOLATION: the next holder has the lock %v before the deadline of the first", early)
		}
		if err := lease.Unlock(); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("%sUnlock returned %v, want ErrLost", testkit.ViolationIf(err == nil), err)
		}
	})
}

// A member that restarted empty does not vote for MaxTTL: not for a client that knew it before, and not for one that
// never saw it.
func TestRestartedMembersDoNotVote(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		d, _ := q.process(t, nil)
		h, _ := get(t, d)
		if err := d.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		q[0].Wipe()
		q[1].Wipe()
		time.Sleep(5 * time.Second)
		fresh, _ := q.process(t, nil)
		for what, d := range map[string]*redlock.Driver{"one that knew it": d, "one that did not": fresh} {
			p, _, _, err := try(t, d, request())
			if err == nil {
				t.Fatalf("VIOLATION: %s was granted by members that restarted", what)
			}
			wantSays(t, err, "restarted", "votes again in 25")
			p.Leave(t.Context())
			_, _, _, err = try(t, d, request())
			wantIs(t, "an attempt that skips them", err, driver.ErrNotDone)
		}
		durable, _ := q.process(t, &redlock.Options{Durable: true})
		h, _ = get(t, durable)
		if err := durable.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(26 * time.Second)
		for _, d := range []*redlock.Driver{d, fresh} {
			h, _ := get(t, d)
			if err := d.Release(t.Context(), h, driver.End{}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestQuarantineAllowsForAFastClock(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		q[0].Wipe()
		q[1].Wipe()
		time.Sleep(redlock.DefaultMaxTTL + redlock.DefaultMaxTTL/100)
		wantSays(t, mustNotGrant(t, d), "restarted")
	})
}

// overstatedUptime is a member whose clock is set forward whenever it has started.
type overstatedUptime struct{ *memlock.Driver }

func (m overstatedUptime) Incarnation(ctx context.Context) (string, time.Duration, error) {
	id, _, err := m.Driver.Incarnation(ctx)
	return id, time.Hour, err
}

func TestNewRunIDPrevailsOverALongUptime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		d := over(t, overstatedUptime{q[0]}, overstatedUptime{q[1]}, overstatedUptime{q[2]})
		time.Sleep(time.Hour)
		get(t, d)
		synctest.Wait()
		for _, m := range q {
			m.Wipe()
		}
		wantSays(t, mustNotGrant(t, d), "restarted")
	})
}

// singleConfirm is a member that stores the token and reports its uptime in one request.
type singleConfirm struct{ *memlock.Driver }

func (m singleConfirm) RaiseAndIncarnation(ctx context.Context, h driver.Hold, token int64) (string, time.Duration, error) {
	id, age, err := m.Incarnation(ctx)
	return id, age, cmp.Or(err, m.Raise(ctx, h, token))
}

func TestRestartIsNoticedWithoutASeparateRequest(t *testing.T) {
	t.Run("with the confirmation", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			q := backends(3)
			q[0].Wipe()
			q[1].Wipe()
			wantSays(t, mustNotGrant(t, over(t, singleConfirm{q[0]}, singleConfirm{q[1]}, q[2])), "restarted")
		})
	})
	t.Run("with the vote", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			wantSays(t, mustNotGrant(t, newScriptedQuorum(t, [3]script{{restarted: true}, {restarted: true}})), "restarted")
		})
	})
}
