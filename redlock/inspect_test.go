package redlock_test

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

// unreadable is a member that can read none of its entries.
type unreadable struct{ *memlock.Driver }

func (unreadable) List(context.Context, string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		yield(driver.Record{}, driverkit.Incomplete(driver.ErrDenied))
	}
}

func TestListShowsABareMajorityThatOneMemberCannotRead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, without := memlock.New(), memlock.New(), memlock.New()
		r := request(func(*driver.Request) {})
		for _, member := range []driver.Driver{a, b} {
			if _, _, _, err := try(t, member, r); err != nil {
				t.Fatal(err)
			}
		}
		d := redlock.New([]driver.Driver{unreadable{a}, b, without}, nil)
		defer d.Close()
		listed := 0
		for _, err := range d.List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			listed++
		}
		if listed != 1 {
			t.Errorf("%d names were listed, want the held one", listed)
		}
	})
}

// The member that cannot be read may have proposed the token that was granted.
func TestTokenIsUnknownUnlessAllMembersShowIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		early, late := memlock.New(), memlock.New()
		r := request(func(*driver.Request) {})
		for _, member := range []driver.Driver{early, late} {
			if _, _, _, err := try(t, member, r); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		d := redlock.New([]driver.Driver{early, unreadable{late}, memlock.New()}, nil)
		defer d.Close()
		var holds []driver.HeldBy
		for record, err := range d.List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			holds = append(holds, record.Holds...)
		}
		if len(holds) != 1 || holds[0].Token != 0 {
			t.Errorf("List shows %+v, want one hold without a token", holds)
		}
	})
}

// listing is a member with a keyspace so large that List takes long, although each request is fast.
type listing struct {
	*wire
	takes   time.Duration
	running *atomic.Int32
}

func (m listing) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		m.running.Add(1)
		defer m.running.Add(-1)
		if !task.Sleep(ctx, m.takes) {
			yield(driver.Record{}, ctx.Err())
			return
		}
		m.Driver.List(ctx, prefix)(yield)
	}
}

// slowListings returns a quorum that holds one name, and whose members take so long to list it.
func slowListings(t *testing.T, takes ...time.Duration) (d *redlock.Driver, wires []*wire, running *atomic.Int32) {
	running = new(atomic.Int32)
	wires = backends(len(takes)).wires()
	r := request(func(r *driver.Request) { r.TTL = time.Hour })
	var members []driver.Driver
	for i, w := range wires {
		if _, _, _, err := try(t, w.Driver, r); err != nil {
			t.Fatal(err)
		}
		members = append(members, listing{w, takes[i], running})
	}
	d = redlock.New(members, nil)
	t.Cleanup(func() { d.Close() })
	return d, wires, running
}

func countListed(ctx context.Context, d *redlock.Driver) (n int, err error) {
	for _, err := range d.List(ctx, "") {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

func TestListWaitsForMembersWithALargeKeyspace(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d, _, _ := slowListings(t, time.Minute, time.Minute, time.Minute)
		if n, err := countListed(t.Context(), d); n != 1 || err != nil {
			t.Errorf("%d names were listed, with the error %v; want the held one", n, err)
		}
	})
}

func TestListFailsSoonIfAMajorityIsSilent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d, wires, _ := slowListings(t, 0, time.Hour, time.Hour)
		wires[1].set(silent)
		wires[2].set(silent)
		began := time.Now()
		_, err := countListed(t.Context(), d)
		wantSays(t, err, "each of members 2 and 3: timed out")
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("List failed after %v", took)
		}
	})
}

func TestMembersStopListingAfterListHasReturned(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d, _, running := slowListings(t, time.Hour, time.Hour, time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := countListed(ctx, d)
		wantIs(t, "List", err, context.DeadlineExceeded)
		time.Sleep(4 * time.Second)
		if n := running.Load(); n != 0 {
			t.Errorf("%d members are still listing", n)
		}
	})
}

// silentReader is a member that does not respond to a read of a result either.
type silentReader struct{ *wire }

func (silentReader) Result(ctx context.Context, _ string) (driver.Result, error) {
	<-ctx.Done()
	return driver.Result{}, errCut
}

// This is the readiness check of docs/operations/production.md. Its deadline is shorter than the timeout of a member.
func TestInspectOfAFreeNameSucceedsWhileAMemberHangs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		wires := backends(3).wires()
		wires[0].set(silent)
		locks := pawl.New(redlock.New([]driver.Driver{silentReader{wires[0]}, wires[1], wires[2]}, nil))
		defer locks.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := locks.Inspect(ctx, "ready"); err != nil {
			t.Error(err)
		}
	})
}
