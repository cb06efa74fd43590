package sqllock

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// rowHistory is what has happened to a name before its acquisition.
type rowHistory string

const (
	freedByDriver rowHistory = "FreedByTheDriver" // for the statement reacquire
	freedByOther  rowHistory = "FreedByAnother"   // for the update of the statement upsert
	neverUsed     rowHistory = "NewNames"         // for its insert
)

func testMerged(t *testing.T, db database) {
	other := openTable(t, db.URL, "pawl_lock")
	own := []rowHistory{freedByDriver}
	withRow := []rowHistory{freedByDriver, freedByOther}
	all := []rowHistory{freedByDriver, freedByOther, neverUsed}
	if db.kind == MySQL && sqltest.UsesMySQL() {
		withRow, all = own, own
	}
	waitingInserts := map[Dialect][]rowHistory{PostgreSQL: {neverUsed}}[db.kind]

	for _, c := range []struct {
		name      string
		histories []rowHistory
		run       func(*merger)
	}{
		{"OneStatementServesAll", all, (*merger).oneStatementServesAll},
		{"OnlyFreeRowsAreGranted", withRow, (*merger).onlyFreeRowsAreGranted},
		{"OnlyTheCachedHoldsAreReleased", all, (*merger).onlyTheCachedHoldsAreReleased},
		{"ReleaseOfAMinimumHoldLeavesALaterHold", own, (*merger).releaseOfAMinimumHoldLeavesALaterHold},
		{"LockedRowDelaysNoOther", withRow, (*merger).lockedRowDelaysNoOther},
		{"ConflictDelaysNoOther", own, (*merger).conflictDelaysNoOther},
		{"CancellationFailsNoOther", all, (*merger).cancellationFailsNoOther},
		{"InterruptionIsNoCancellation", all, (*merger).interruptionIsNoCancellation},
		{"LeaveStopsADelayedStatement", all, (*merger).leaveStopsADelayedStatement},
		{"NothingIsGrantedAfterTheDeadline", all, (*merger).nothingIsGrantedAfterTheDeadline},
		{"InsertsCannotDeadlock", waitingInserts, (*merger).insertsCannotDeadlock},
		{"UncommittedRowBlocksNoOther", all[min(2, len(all)):], (*merger).uncommittedRowBlocksNoOther},
		{"StateRowIsChecked", all, (*merger).stateRowIsChecked},
		{"UnknownNamesThatMayMerge", own, (*merger).unknownNamesThatMayMerge},
	} {
		for _, history := range c.histories {
			t.Run(c.name+"/"+string(history), func(t *testing.T) {
				m := &merger{t: t, db: db, d: db.intercepted(t, 0), other: other, history: history}
				m.d.life.Context = intercept(m.d.life.Context, m.beforeStatement)
				m.d.cleanup.runner.Postpone(never) // It would send statements of its own.
				disable(&m.d.holdMonitor.worker)   // No listener starts, so the cache stays as it is.

				release(t, m.d, acquire(t, m.d, mutex(rand.Text()))) // Before the handshake, the product is not known.
				c.run(m)
			})
		}
	}
}

// merger makes the requests of a driver ready at the same moment.
type merger struct {
	t        *testing.T
	db       database
	d, other *Driver
	history  rowHistory // of the names of [merger.free]
	hook     atomic.Pointer[func(statement) error]
	merged   atomic.Int32 // statements that serve several names
}

func (s statement) isMerged() bool {
	return strings.Contains(s.text, "FIELD(") || strings.Contains(s.text, "unnest(")
}

func (m *merger) beforeStatement(s statement) error {
	if s.isMerged() {
		m.merged.Add(1)
	}
	if hook := m.hook.Load(); hook != nil {
		return (*hook)(s)
	}
	return nil
}

// intercept calls f before each further statement of the driver.
func (m *merger) intercept(f func(statement) error) { m.hook.Store(&f) }

// free returns requests for n names that nobody holds. Their texts need escapes.
func (m *merger) free(n int) (requests []driver.Request) {
	for range n {
		name := rand.Text() + "\"\\,\x00\xff}"
		switch m.history {
		case freedByDriver:
			release(m.t, m.d, acquire(m.t, m.d, mutex(name)))
		case freedByOther:
			release(m.t, m.other, acquire(m.t, m.other, mutex(name)))
		}
		r := mutex(name)
		r.ID += `"\,<}`
		r.Who.Note = `"line":[ é,"top":`
		requests = append(requests, r)
	}
	return requests
}

// together calls f n times at once. The calls must share one merged statement.
func (m *merger) together(n int, f func(i int) error) []error {
	m.t.Helper()
	s, before := &m.d.scheduler, m.merged.Load()
	gathered := func(want int) func() bool {
		return func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.gathered == want && s.workers == 0
		}
	}
	testkit.Eventually(m.t, "the driver is idle", gathered(0))
	s.mu.Lock()
	s.merging = true
	s.gathered = 1 // The test stands for the request that yields.
	s.mu.Unlock()
	errs := make([]error, n)
	var wg sync.WaitGroup
	var returned atomic.Bool // If one has not gathered, the count of statements or its error says so.
	for i := range n {
		wg.Go(func() {
			errs[i] = f(i)
			returned.Store(true)
		})
	}
	testkit.Eventually(m.t, "all requests are ready", func() bool { return gathered(1+n)() || returned.Load() })
	s.startGathered()
	wg.Wait()
	if got := m.merged.Load() - before; got != 1 {
		m.t.Errorf("%d merged statements, want 1", got)
	}
	return errs
}

// try sets the token of a request that is granted.
func (m *merger) try(ctx context.Context, r *driver.Request) error {
	p, err := m.d.Enter(ctx, *r)
	if err != nil {
		return err
	}
	g, err := p.Try(ctx, 1)
	r.Token = g.Token
	return err
}

func (m *merger) tryAll(requests []driver.Request) []error {
	m.t.Helper()
	return m.together(len(requests), func(i int) error { return m.try(m.t.Context(), &requests[i]) })
}

func (m *merger) releaseAll(requests []driver.Request) []error {
	m.t.Helper()
	return m.together(len(requests), func(i int) error {
		return m.d.Release(m.t.Context(), requests[i].Hold, driver.End{})
	})
}

// want compares the errors with the expected ones. Those that are left out are nil.
func (m *merger) want(errs []error, want ...error) {
	m.t.Helper()
	want = append(want, make([]error, len(errs)-len(want))...)
	for i, err := range errs {
		if !errors.Is(err, want[i]) {
			m.t.Errorf("VIOLATION: request %d returns %v, want %v", i, err, want[i])
		}
	}
}

// row reads a row from the server.
func (m *merger) row(name string) *record {
	m.t.Helper()
	snap, err := m.other.read(m.t.Context(), "read", []string{name})
	if err != nil {
		m.t.Fatal(err)
	}
	return snap.record(name)
}

// where returns the SQL condition for the row of a name.
func (m *merger) where(name string) string {
	if m.db.kind == PostgreSQL {
		return fmt.Sprintf(` WHERE k = '\x%x'`, name)
	}
	return fmt.Sprintf(" WHERE k = X'%x'", name)
}

func (m *merger) exec(text string) {
	m.t.Helper()
	statement{text: text}.run(m.t, m.other.db.DB)
}

func (m *merger) oneStatementServesAll() {
	requests := m.free(maxMerged)
	var statements atomic.Int32
	m.intercept(func(s statement) error {
		if s.writes() {
			statements.Add(1)
		}
		return nil
	})
	for range 2 {
		before := slices.Clone(requests)
		m.want(m.tryAll(requests))
		for i, r := range requests {
			got, cached := m.row(r.Name), m.d.cache.peek(r.Name)
			if r.Token <= before[i].Token || got.Last != r.Token || got.Find(r.Hold) == nil {
				m.t.Fatalf("VIOLATION: token %d after %d, and the row is %+v", r.Token, before[i].Token, got)
			}
			if statejson.Encode(got.Contents) != statejson.Encode(cached.Contents) || got.rev != cached.rev || got.Kind != cached.Kind {
				m.t.Errorf("the row is %+v, and cached as %+v", got, cached)
			}
		}
		m.want(m.releaseAll(requests))
		for i, r := range requests {
			if got := m.row(r.Name); !got.Free() || got.Last != r.Token {
				m.t.Errorf("VIOLATION: after the release of token %d the row is %+v", r.Token, got)
			}
			requests[i].ID += "+"
		}
	}
	if n := statements.Load(); n != 4 {
		m.t.Errorf("two cycles have taken %d writes, want 4", n)
	}
}

func (m *merger) onlyFreeRowsAreGranted() {
	requests := m.free(6)
	held, reserved, ahead, deleted, used := requests[0].Name, requests[1].Name, requests[2].Name, requests[3].Name,
		requests[4].Name
	holder := acquire(m.t, m.other, mutex(held))

	m.exec(fmt.Sprintf(`UPDATE pawl_lock SET kind = 1, state = '{"line":[{"id":"w","process":"%s","kind":1,`+
		`"permits":1,"turn":60000000}]}'`, m.d.process) + m.where(reserved))

	future := time.Now().Add(time.Hour).UnixMicro()
	m.exec(fmt.Sprint("UPDATE pawl_lock SET last = ", future, m.where(ahead)))
	m.exec("DELETE FROM pawl_lock" + m.where(deleted))
	between := acquire(m.t, m.other, mutex(used))
	release(m.t, m.other, between)

	m.want(m.tryAll(requests), driver.ErrHeld, driver.ErrHeld)
	if got := m.row(held); got.Find(holder) == nil || got.Last != holder.Token || got.End() <= time.Now().UnixMicro() {
		m.t.Errorf("VIOLATION: token %d is held, and after a refusal the row is %+v", holder.Token, got)
	}
	if requests[2].Token <= future || requests[4].Token <= between.Token {
		m.t.Errorf("VIOLATION: token %d after %d, and %d after %d", requests[2].Token, future, requests[4].Token,
			between.Token)
	}
	for _, r := range requests[2:] {
		if got := m.row(r.Name); got.Find(r.Hold) == nil {
			m.t.Errorf("VIOLATION: token %d was granted, and the row is %+v", r.Token, got)
		}
	}
}

func (m *merger) onlyTheCachedHoldsAreReleased() {
	requests := m.free(4)
	m.want(m.tryAll(requests))
	replaced, raised, wanted := requests[0], requests[1], requests[2]
	release(m.t, m.other, replaced.Hold)
	successor := acquire(m.t, m.other, mutex(replaced.Name))
	if err := m.other.Raise(m.t.Context(), raised.Hold, raised.Token+1000); err != nil {
		m.t.Fatal(err)
	}
	waiter := mutex(wanted.Name)
	waiter.Wait = true
	if _, err := enter(m.t, m.other, waiter).Try(m.t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
		m.t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}

	m.want(m.releaseAll(requests), driver.ErrNotHeld)
	if got := m.row(replaced.Name); got.Find(successor) == nil {
		m.t.Errorf("VIOLATION: the hold of a successor was released: %+v", got)
	}
	if got := m.row(raised.Name); !got.Free() || got.Last != raised.Token+1000 {
		m.t.Errorf("VIOLATION: after a raise to %d the row is %+v", raised.Token+1000, got)
	}
	if got := m.row(wanted.Name); len(got.Holds) != 0 || got.Position(waiter.ID) != 0 {
		m.t.Errorf("the row with a waiter is %+v", got)
	}
}

// A minimum hold has returned its unused token. While tokens are ahead of the clock, the next grant takes exactly that
// one, and the row's last token is again the last that the minimum hold had reserved.
func (m *merger) releaseOfAMinimumHoldLeavesALaterHold() {
	ctx, name := m.t.Context(), m.free(1)[0].Name
	permits := func(n int) driver.Request {
		r := mutex(name)
		r.Kind, r.Limit, r.Permits = driver.Permits, 2, n
		return r
	}
	m.exec(fmt.Sprint("UPDATE pawl_lock SET last = ", time.Now().Add(time.Hour).UnixMicro(), m.where(name)))
	first := permits(1)
	_, err := enter(m.t, m.other, first).Try(ctx, 2)
	m.want([]error{err, m.other.Release(ctx, first.Hold, driver.End{Keep: time.Minute})})

	waiter := permits(2) // A minimum hold is cached only with a waiter.
	waiter.Wait = true
	p := enter(m.t, m.other, waiter)
	_, err = p.Try(ctx, 1)
	m.want([]error{err}, driver.ErrHeld)
	snap, err := m.d.read(ctx, "read", []string{name})
	if err != nil {
		m.t.Fatal(err)
	}
	kept := snap.record(name).Holds[0].Describe(snap.Moment, name).Hold
	m.want([]error{p.Leave(ctx)})

	later := acquire(m.t, m.other, permits(1))
	release(m.t, m.d, kept)
	if got := m.row(name); got.Find(later) == nil || got.Last < later.Token {
		m.t.Errorf("VIOLATION: token %d is held, and the row is %+v", later.Token, got)
	}
}

func (m *merger) lockedRowDelaysNoOther() {
	requests := m.free(3)
	tx, err := m.other.db.Begin()
	if err != nil {
		m.t.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Exec("UPDATE pawl_lock SET last = last + 1" + m.where(requests[0].Name)); err != nil {
		m.t.Fatal(err)
	}
	var granted atomic.Int32
	m.want(m.together(len(requests), func(i int) error {
		err := m.try(m.t.Context(), &requests[i])
		n := granted.Add(1)
		if i == 0 && n < 3 {
			return fmt.Errorf("it has ended while its row is locked: %v", err)
		}
		if n == 2 {
			tx.Rollback()
		}
		return err
	}))
}

// The statement upsert has no column for a name that differs from its key, and on MySQL it would wait for a locked row.
func (m *merger) unknownNamesThatMayMerge() {
	upserts := m.db.kind == PostgreSQL || !sqltest.UsesMySQL()
	for length, want := range map[int]bool{maxPlainKey: upserts, maxPlainKey + 1: false} {
		name := strings.Repeat("n", length)
		r, request := m.d.newRequest(name, nil), mutex(name)
		r.mayUseFastPath = true
		m.d.allowMergedAcquire(r, &request, 1)
		if r.mergeable() != want {
			m.t.Errorf("a new name of %d bytes may be merged: %t, want %t", length, r.mergeable(), want)
		}
	}
}

func (m *merger) conflictDelaysNoOther() {
	requests := m.free(2)
	m.exec("DELETE FROM pawl_lock" + m.where(requests[0].Name))
	granted := make(chan struct{})
	m.intercept(func(s statement) error {
		if s.isMerged() {
			return nil
		}
		select {
		case <-granted:
		case <-time.After(statementTimeout / 2):
			m.t.Error("a request that was granted waits for the statements of another")
		}
		return nil
	})
	m.want(m.together(2, func(i int) error {
		if i == 1 {
			defer close(granted)
		}
		return m.try(m.t.Context(), &requests[i])
	}))
}

func (m *merger) cancellationFailsNoOther() {
	for cancelled := range 2 { // Either may be the first of the batch.
		requests := m.free(2)
		ctx, cancel := context.WithCancel(m.t.Context())
		returned := make(chan struct{})
		m.intercept(func(s statement) error {
			if s.isMerged() {
				cancel()
				<-returned
			}
			return nil
		})
		p := enter(m.t, m.d, requests[cancelled])
		errs := m.together(2, func(i int) error {
			if i != cancelled {
				return m.try(m.t.Context(), &requests[i])
			}
			defer close(returned)
			_, err := p.Try(ctx, 1)
			return err
		})
		if err := errs[cancelled]; !errors.Is(err, context.Canceled) || driver.Certain(err) || errs[1-cancelled] != nil {
			m.t.Errorf("the cancelled request returns %v, and the other %v", err, errs[1-cancelled])
		}
		if err := p.Leave(m.t.Context()); err != nil || !m.row(requests[cancelled].Name).Free() {
			m.t.Errorf("VIOLATION: the name is held after Leave has returned %v", err)
		}
	}
}

// A renewal that has timed out interrupts the statement that keeps its name busy. No caller has cancelled anything.
func (m *merger) interruptionIsNoCancellation() {
	requests := m.free(2)
	m.intercept(func(s statement) error {
		if s.isMerged() {
			m.d.scheduler.interrupt([]*request{m.d.newRequest(requests[0].Name, nil)}, 0)
		}
		return nil
	})
	for i, err := range m.tryAll(requests) {
		if err == nil || errors.Is(err, context.Canceled) {
			m.t.Errorf("request %d returns %v, want an error that is no cancellation", i, err)
		}
	}
}

func (m *merger) leaveStopsADelayedStatement() {
	requests := m.free(3)
	var withheld statement
	m.intercept(func(s statement) error {
		if !s.isMerged() {
			return nil
		}
		withheld = s
		return io.ErrUnexpectedEOF
	})
	var places []driver.Place
	for _, r := range requests {
		places = append(places, enter(m.t, m.d, r))
	}
	for _, err := range m.together(len(places), func(i int) error {
		_, err := places[i].Try(m.t.Context(), 1)
		return err
	}) {
		if err == nil || driver.Certain(err) {
			m.t.Fatalf("VIOLATION: without a response Try returns %v", err)
		}
	}
	for _, p := range places {
		if err := p.Leave(m.t.Context()); err != nil {
			m.t.Fatal(err)
		}
	}
	withheld.run(m.t, m.other.db.DB)
	for _, r := range requests {
		if got := m.row(r.Name); !got.Free() {
			m.t.Errorf("VIOLATION: after Leave the row is %+v", got)
		}
	}
}

// send runs the merged statement for some requests, in their order, and returns those that it has granted.
func (m *merger) send(requests []driver.Request, deadline time.Time) (granted rowMask) {
	template := &record{rev: newRevision()}
	template.Kind = driver.Exclusive
	template.Holds = []state.Hold{{Kind: driver.Exclusive, ID: "x", Token: 1, Top: 1, Permits: 1, Since: 1, Until: 60e6}}
	a := acquisitions{acquisition: acquisition{template, deadline.UnixMicro()}, inserts: m.history != freedByDriver}
	for _, r := range requests {
		a.keys = append(a.keys, keyOf(r.Name))
		a.heads = append(a.heads, string(statejson.EncodeHead(r.Kind, r.ID)))
	}

	err := m.d.withConn(m.t.Context(), "acquire", time.Minute, func(ctx context.Context, c *conn) error {
		granted = c.dialect.acquireMerged(ctx, c, a).written & (1<<len(requests) - 1)
		return nil
	})
	m.want([]error{err})
	return granted
}

// Leave raises a row's last token only to the deadline, so a statement must grant nothing after that time.
func (m *merger) nothingIsGrantedAfterTheDeadline() {
	requests := m.free(2)
	if granted := m.send(requests, time.Now().Add(-time.Millisecond)); granted != 0 {
		m.t.Errorf("VIOLATION: after its deadline the statement has granted %b", granted)
	}
	if granted := m.send(requests, time.Now().Add(time.Minute)); granted != 0b11 {
		m.t.Errorf("before its deadline the statement has granted %b, want both names", granted)
	}
}

// The transaction stands for the statement of another process, which inserts the same two rows in the order of their keys.
func (m *merger) insertsCannotDeadlock() {
	requests := m.free(2)
	slices.SortFunc(requests, func(a, b driver.Request) int { return strings.Compare(b.Name, a.Name) })
	tx, err := m.other.db.Begin()
	if err != nil {
		m.t.Fatal(err)
	}
	defer tx.Rollback()
	insert := func(name string) error {
		_, err := tx.Exec(m.insertion(name))
		return err
	}
	m.want([]error{insert(requests[1].Name)})

	granted := make(chan rowMask, 1)
	go func() { granted <- m.send(requests, time.Now().Add(time.Minute)) }()
	testkit.Eventually(m.t, "the statement waits", func() (waits bool) {
		return m.other.db.QueryRow("SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)").Scan(&waits) == nil && waits
	})
	m.want([]error{insert(requests[0].Name), tx.Rollback()})
	if got := <-granted; got != 0b11 {
		m.t.Errorf("the statement has granted %b, want both names", got)
	}
}

// The transaction stands for the insert of a host that has vanished. It ends only when the other names have been granted.
func (m *merger) uncommittedRowBlocksNoOther() {
	requests := m.free(3)
	tx, err := m.other.db.Begin()
	if err != nil {
		m.t.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Exec(m.insertion(requests[0].Name)); err != nil {
		m.t.Fatal(err)
	}

	var granted atomic.Int32
	m.want(m.together(len(requests), func(i int) error {
		err := m.try(m.t.Context(), &requests[i])
		if granted.Add(1) == 2 {
			tx.Rollback()
		}
		return err
	}))
}

// insertion returns a statement that inserts a free row.
func (m *merger) insertion(name string) string {
	key := strings.TrimPrefix(m.where(name), " WHERE k = ")
	return fmt.Sprintf("INSERT INTO pawl_lock VALUES (%s, %[1]s, 1, 0, 0, 0, 0, 0, '{}')", key)
}

func (m *merger) stateRowIsChecked() {
	defer m.exec("UPDATE pawl_lock_state SET version = 2, floor = 0")
	requests := m.free(3)
	m.exec("UPDATE pawl_lock_state SET version = 3")
	m.want(m.tryAll(requests[:2]), driver.ErrInvalid, driver.ErrInvalid)
	m.want([]error{m.try(m.t.Context(), &requests[2])}, driver.ErrInvalid)

	m.exec("UPDATE pawl_lock_state SET version = 2")
	requests = m.free(2)
	floor := time.Now().Add(time.Hour).UnixMicro()
	m.exec(fmt.Sprint("UPDATE pawl_lock_state SET floor = ", floor))
	m.want(m.tryAll(requests))
	for _, r := range requests {
		if r.Token <= floor {
			m.t.Errorf("VIOLATION: token %d is not above the floor %d", r.Token, floor)
		}
	}
}

// Without its mask, a statement that has written rows would count as a refusal, and nobody would release them.
func TestMissingMaskIsNoticed(t *testing.T) {
	const tag = 5 << maxMerged
	for _, c := range []struct {
		statement       string
		report, changed int64
		want            bool
	}{
		{"reacquire", tag | 0b101, 2, true},
		{"reacquire", tag | 0b100, 2, false},
		{"upsert", tag | 0b101, 3, true}, // one insert and one update
		{"upsert", tag, 2, true},         // two refusals, with clientFoundRows
		{"upsert", 0, 2, false},
	} {
		if got := hasMask(c.statement, c.report, c.changed); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestRequestsForOneNameShareABatchAfterTheFirst(t *testing.T) {
	d := New(unconnected(t), PostgreSQL, nil)
	defer d.Close()
	s := &d.scheduler
	for range 5 {
		r := d.newRequest("x", nil)
		r.mergeKey.statement = mergedAcquire
		s.pending = append(s.pending, r)
	}
	for _, want := range []int{1, 4} {
		var batch []*request
		batch, s.pending = s.selectLocked(time.Now(), maxInFlight)
		if len(batch) != want {
			t.Fatalf("the batch has %d requests, want %d", len(batch), want)
		}
	}
}
