package sqllock

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

func testJoin(t *testing.T, db database) {
	other := openTable(t, db.URL, "pawl_lock")
	for _, c := range []struct {
		name string
		run  func(*joiner)
	}{
		{"LeaveUndoesOneBeforeIt", (*joiner).leaveUndoesOneBeforeIt},
		{"LeaveStopsOneAfterIt", (*joiner).leaveStopsOneAfterIt},
		{"FailureAfterItIsUnknown", (*joiner).failureAfterItIsUnknown},
		{"LockedRowIsNotAwaited", (*joiner).lockedRowIsNotAwaited},
		{"RaisedTokenDoesNotPreventIt", (*joiner).raisedTokenDoesNotPreventIt},
		{"LateWaiterJoinsAgain", (*joiner).lateWaiterJoinsAgain},
		{"NameThatHasBecomeFreeIsGranted", (*joiner).nameThatHasBecomeFreeIsGranted},
		{"OnlyAQueueIsExtended", (*joiner).onlyAQueueIsExtended},
	} {
		t.Run(c.name, func(t *testing.T) {
			j := &joiner{merger: &merger{t: t, db: db, d: db.intercepted(t, 0), other: other}, name: rand.Text()}
			j.holder = acquire(t, other, mutex(j.name))
			for range longQueue {
				p := enter(t, other, waiting(j.name))
				j.wantHeld(p.Try(t.Context(), 1))
				j.ahead = append(j.ahead, p)
			}
			j.request = waiting(j.name)
			j.place = enter(t, j.d, j.request)
			c.run(j)
		})
	}
}

// joiner has a place of the driver d that is about to join a long queue.
type joiner struct {
	*merger
	name    string
	holder  driver.Hold
	ahead   []driver.Place
	request driver.Request
	place   driver.Place
}

func waiting(name string) driver.Request {
	r := mutex(name)
	r.Wait = true
	return r
}

func (s statement) isJoin() bool { return strings.Contains(s.text, "']}'") }

func (j *joiner) wantHeld(_ driver.Grant, err error) {
	j.t.Helper()
	if !errors.Is(err, driver.ErrHeld) {
		j.t.Fatalf("%sTry returns %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}
}

func (j *joiner) wantWaiters(want int) {
	j.t.Helper()
	if got := len(j.row(j.name).Queue); got != want {
		j.t.Errorf("%d waiters, want %d", got, want)
	}
}

func (j *joiner) leave(p driver.Place) {
	j.t.Helper()
	if err := p.Leave(j.t.Context()); err != nil {
		j.t.Fatal(err)
	}
}

// withhold returns the statement join of a Try that has had no response to it.
func (j *joiner) withhold() statement {
	var withheld []statement
	_, err := j.place.Try(intercept(j.t.Context(), func(s statement) error {
		if !s.isJoin() {
			return nil
		}
		withheld = append(withheld, s)
		return io.ErrUnexpectedEOF
	}), 1)
	if driver.Certain(err) || len(withheld) != 1 {
		j.t.Fatalf("after %d joins without a response Try returns %v", len(withheld), err)
	}
	return withheld[0]
}

func (j *joiner) leaveUndoesOneBeforeIt() {
	join := j.withhold()
	join.run(j.t, j.other.db.DB)
	join.run(j.t, j.other.db.DB)
	j.wantWaiters(longQueue + 1)
	j.leave(j.place)
	j.wantWaiters(longQueue)
}

func (j *joiner) leaveStopsOneAfterIt() {
	join := j.withhold()
	j.leave(j.place)
	join.run(j.t, j.other.db.DB)
	j.wantWaiters(longQueue)
}

// The waiter is in the row, so the client must call Leave although the statement that has failed was a read.
func (j *joiner) failureAfterItIsUnknown() {
	j.d.disabled = returnedRow
	joined := false
	_, err := j.place.Try(intercept(j.t.Context(), func(s statement) error {
		if joined {
			return errors.New("the read fails")
		}
		joined = s.isJoin()
		return nil
	}), 1)
	if err == nil || driver.Certain(err) {
		j.t.Fatalf("Try returns %v, want an unknown outcome", err)
	}
	j.wantWaiters(longQueue + 1)
	j.leave(j.place)
	j.wantWaiters(longQueue)
}

// A row that another program has locked is a conflict, as it is for a compare-and-swap.
func (j *joiner) lockedRowIsNotAwaited() {
	if _, err := j.d.read(j.t.Context(), "read", []string{j.name}); err != nil { // The cache saves the fast path.
		j.t.Fatal(err)
	}
	tx, err := j.other.db.Begin()
	if err != nil {
		j.t.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Exec("UPDATE pawl_lock SET last = last + 1" + j.where(j.name)); err != nil {
		j.t.Fatal(err)
	}
	joins := 0
	_, err = j.place.Try(intercept(j.t.Context(), func(s statement) error {
		if s.isJoin() {
			joins++
		}
		if joins == 5 { // This error is certain only if the four before were.
			return fmt.Errorf("enough: %w", driver.ErrInvalid)
		}
		return nil
	}), 1)
	if joins != 5 || !errors.Is(err, driver.ErrNotDone) || !driver.Certain(err) {
		j.t.Errorf("after %d joins Try returns %v, want ErrNotDone", joins, err)
	}
	j.wantWaiters(longQueue)
}

// A last token that is ahead of the clock looks like a barrier.
func (j *joiner) raisedTokenDoesNotPreventIt() {
	if err := j.other.Raise(j.t.Context(), j.holder, time.Now().Add(time.Hour).UnixMicro()); err != nil {
		j.t.Fatal(err)
	}
	j.wantHeld(j.place.Try(j.t.Context(), 1))
	j.wantWaiters(longQueue + 1)
}

// The row still has the waiter, whose grace period ended long ago. The statement would refuse its ID each time.
func (j *joiner) lateWaiterJoinsAgain() {
	late := state.Waiter{ID: j.request.ID, Process: j.other.process, Kind: driver.Exclusive, Permits: 1, Grace: 1, At: 1}
	text := statejson.Encode(state.Contents{Queue: slices.Insert(j.row(j.name).Queue, 0, late)})
	update := "UPDATE pawl_lock SET rev = 1, until = 0, changed = 1, state = '" + text + "'" + j.where(j.name)
	if _, err := j.other.db.Exec(update); err != nil {
		j.t.Fatal(err)
	}
	joins := 0
	j.wantHeld(j.place.Try(intercept(j.t.Context(), func(s statement) error {
		if s.isJoin() {
			joins++
		}
		if joins == 10 {
			return fmt.Errorf("the request keeps repeating its statement: %w", driver.ErrInvalid)
		}
		return nil
	}), 1))
	if row := j.row(j.name); row.Position(late.ID) != len(row.Queue)-1 {
		j.t.Errorf("the waiter is not the last of %+v", row.Queue)
	}
}

// The queue that the request has seen is gone when its statement arrives, and the last waiter has left the name free.
func (j *joiner) nameThatHasBecomeFreeIsGranted() {
	var cleared error
	_, err := j.place.Try(intercept(j.t.Context(), func(s statement) error {
		if !s.isJoin() {
			return nil
		}
		for _, p := range j.ahead {
			cleared = errors.Join(cleared, p.Leave(j.t.Context()))
		}
		cleared = errors.Join(cleared, j.other.Release(j.t.Context(), j.holder, driver.End{}))
		return nil
	}), 1)
	if row := j.row(j.name); cleared != nil || err != nil || row.Find(j.request.Hold) == nil || len(row.Queue) > 0 {
		j.t.Errorf("Try returns %v, the others %v, and the row is %+v", err, cleared, row)
	}
}

// The statement edits JSON as text, so it must leave every row alone that does not end with a queue of its kind.
func (j *joiner) onlyAQueueIsExtended() {
	const holds, queue = `"holds":[{"kind":1,"id":"a:1"}]`, `"line":[{"id":"b[1]}"}]`
	for _, c := range []struct {
		state string
		kind  driver.Kind
		want  bool
	}{
		{"{" + queue + "}", driver.Exclusive, true},
		{"{" + holds + "," + queue + "}", driver.Exclusive, true},
		{"{" + queue + "}", driver.Permits, false},
		{"{}", driver.Exclusive, false},
		{"{" + holds + "}", driver.Exclusive, false},
		{`{"holds":[{"kind":1,"id":"new"}],` + queue + "}", driver.Exclusive, false},
		{"{" + queue + `,"later":[{"id":"c:1"}]}`, driver.Exclusive, false},
		{"{" + queue + `,"later":1}`, driver.Exclusive, false},
	} {
		stored := &record{Record: state.Record{Name: rand.Text(), Kind: c.kind}, rev: newRevision()}
		seen := &record{Record: state.Record{Name: stored.Name, Kind: driver.Exclusive}, rev: newRevision()}
		seen.Queue = []state.Waiter{{ID: "new", Process: "é"}}
		var appended bool
		err := j.d.withConn(j.t.Context(), "join", time.Minute, func(ctx context.Context, conn *conn) (err error) {
			conn.dialect.swap(ctx, conn, []*write{{record: stored, state: c.state}}, window{0, j.d.deadline()})
			appended, _, err = conn.dialect.join(ctx, conn, appendage{&write{record: seen}, j.d.deadline()})
			return err
		})
		row := j.row(stored.Name)
		if err != nil || row.err != nil || appended != c.want || slices.Contains(row.Queue, seen.Queue[0]) != c.want {
			j.t.Errorf("%v %s: appended: %v, %v; the row is %+v", c.kind, c.state, appended, err, row)
		}
	}
}
