package sqllock

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	mysqldriver "github.com/go-sql-driver/mysql"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

func testReservation(t *testing.T, db database) {
	other, direct := openTable(t, db.URL, "pawl_lock"), db.DB()
	d := db.intercepted(t, 0)
	run := func(name string, f func(*reserver)) {
		t.Run(name, func(t *testing.T) {
			f(&reserver{scenario{t: t, d: d, other: other, name: rand.Text()}, db, direct})
		})
	}
	for name, prepare := range writingRequests {
		run("Wins/"+name, func(r *reserver) { r.wins(prepare(r)) })
		run("Waits/"+name, func(r *reserver) { r.waits(prepare(r)) })
	}
	run("UrgentRequestsPass", (*reserver).urgentRequestsPass)
	run("AfterTheLatencyHasRisen", (*reserver).afterTheLatencyHasRisen)
	run("IsNoHolder", (*reserver).isNoHolder)
	run("RefusalRemovesIt", (*reserver).refusalRemovesIt)
	run("DamagedOnesAreRemoved", (*reserver).damagedOnesAreRemoved)
	run("SomeRowsAreRefused", (*reserver).someRowsAreRefused)
}

// reserver is a scenario beside reservations.
type reserver struct {
	scenario
	db     database
	direct *sql.DB
}

// writingRequests each prepare a row, and return a request that must write it. Together they use every statement that does.
var writingRequests = map[string]func(*reserver) func(context.Context) error{
	"acquire a free row": func(r *reserver) func(context.Context) error {
		release(r.t, r.other, acquire(r.t, r.other, mutex(r.name)))
		return r.try(mutex(r.name), nil)
	},
	"acquire again": func(r *reserver) func(context.Context) error {
		release(r.t, r.d, acquire(r.t, r.d, mutex(r.name)))
		return r.try(mutex(r.name), nil)
	},
	"acquire a permit": func(r *reserver) func(context.Context) error {
		acquire(r.t, r.d, r.permit())
		return r.try(r.permit(), nil)
	},
	"join a long queue": func(r *reserver) func(context.Context) error {
		r.holdBeforeWaiters(r.fair(), longQueue)
		want := r.fair()
		want.Wait = true
		return r.try(want, driver.ErrHeld)
	},
	"leave": func(r *reserver) func(context.Context) error {
		acquire(r.t, r.other, r.fair())
		return r.join(r.t.Context(), r.d, r.fair()).Leave
	},
	"release the only hold": func(r *reserver) func(context.Context) error {
		return r.release(acquire(r.t, r.d, mutex(r.name)), driver.End{})
	},
	"hand over": func(r *reserver) func(context.Context) error {
		return r.release(r.holdBeforeWaiters(r.fair(), 4), driver.End{})
	},
	"force-release": func(r *reserver) func(context.Context) error {
		return r.release(acquire(r.t, r.other, r.permit()), driver.End{})
	},
	"store a result": func(r *reserver) func(context.Context) error {
		return r.release(acquire(r.t, r.d, r.once()), driver.End{Keep: time.Minute, Value: []byte("1")})
	},
	"resize": func(r *reserver) func(context.Context) error {
		acquire(r.t, r.d, r.permit())
		return func(ctx context.Context) error { return r.d.Resize(ctx, r.name, 5) }
	},
}

func (r *reserver) once() driver.Request {
	want := mutex(r.name)
	want.Kind = driver.Once
	return want
}

// holdBeforeWaiters acquires the name, and lets the cache see that many waiters.
func (r *reserver) holdBeforeWaiters(want driver.Request, waiters int) driver.Hold {
	h := acquire(r.t, r.d, want)
	for range waiters {
		r.join(r.t.Context(), r.other, r.fair())
	}
	r.renew(r.t.Context(), h)
	return h
}

func (r *reserver) try(want driver.Request, expected error) func(context.Context) error {
	return func(ctx context.Context) error {
		if _, err := enter(r.t, r.d, want).Try(ctx, 1); !errors.Is(err, expected) {
			return fmt.Errorf("Try returns %v, want %v", err, expected)
		}
		return nil
	}
}

func (r *reserver) release(h driver.Hold, end driver.End) func(context.Context) error {
	return func(ctx context.Context) error { return r.d.Release(ctx, h, end) }
}

func (r *reserver) where() string { return (&merger{db: r.db}).where(r.name) }

// stored returns the column state.
func (r *reserver) stored() (text string) {
	r.check(r.direct.QueryRow("SELECT state FROM pawl_lock" + r.where()).Scan(&text))
	return text
}

func (r *reserver) wantNoReservation() {
	r.t.Helper()
	if text := r.stored(); strings.Contains(text, statejson.ReservationStart) {
		r.t.Errorf("the reservation has stayed: %s", text)
	}
}

// reserve is a process that reserves the row and dies. It returns the end of the reservation, or 0.
func (r *reserver) reserve(length time.Duration) (end serverTime) {
	r.check(r.other.withConn(r.t.Context(), "reserve", time.Minute, func(ctx context.Context, c *conn) (err error) {
		end, _, err = c.dialect.reserve(ctx, c, keyOf(r.name), newRevision(), length.Microseconds())
		return err
	}))
	return end
}

// besideNearerWriter returns a context in whose requests a model of a nearer process comes first: each of their writes
// finds the row locked and about to change, unless it has a reservation. A write that waits for the row finds it changed.
func (r *reserver) besideNearerWriter(beforeReserving func()) context.Context {
	const most = 5 * maxVersions
	writes := 0
	var open *sql.Tx
	commit := func() {
		if open != nil {
			r.check(open.Commit())
			open = nil
		}
	}
	r.t.Cleanup(commit)
	return intercept(r.t.Context(), func(s statement) (err error) {
		commit()
		if !s.writes() || strings.Contains(s.text, "_process") {
			return nil
		}
		writes++
		if writes > most {
			return fmt.Errorf("%w: the request has lost %d times", driver.ErrInvalid, most)
		}
		if s.reserves() {
			beforeReserving()
			return nil
		}
		if strings.HasPrefix(r.stored(), statejson.ReservationStart) {
			return nil
		}
		open, err = r.direct.Begin()
		if err == nil {
			_, err = open.Exec("UPDATE pawl_lock SET rev = rev + 7" + r.where())
		}
		if s.insertsOnMySQL() { // It would wait for the row, and then not lose.
			return errors.Join(err, errLockTimeout)
		}
		return err
	})
}

func (s statement) reserves() bool {
	return strings.Contains(strings.ToLower(s.text), `concat('`+statejson.ReservationStart)
}

func (s statement) insertsOnMySQL() bool { return strings.Contains(s.text, "ON DUPLICATE KEY") }

var errLockTimeout = &mysqldriver.MySQLError{Number: 1205}

func (r *reserver) wins(request func(context.Context) error) {
	r.check(request(r.besideNearerWriter(func() {})))
	r.wantNoReservation()
}

// The test and the server have the same clock.
func (r *reserver) waits(request func(context.Context) error) {
	before := r.stored()
	end := r.reserve(minReservation)
	if got, want := r.stored(), statejson.WithReservation(before, int64(end)); end == 0 || got != want {
		r.t.Fatalf("the reserved row is %s, want %s", got, want)
	}
	r.check(request(r.t.Context()))
	if early := time.Until(time.UnixMicro(int64(end))); early > 0 {
		r.t.Errorf("the request has ended %v before the reservation", early)
	}
	r.wantNoReservation()
}

func (r *reserver) urgentRequestsPass() {
	testkit.Eventually(r.t, "both requests end within a reservation", func() bool {
		r.name = rand.Text()
		kept, released := acquire(r.t, r.d, r.permit()), acquire(r.t, r.other, r.permit())
		waiter := r.join(r.t.Context(), r.d, r.permit())
		release(r.t, r.other, released)
		end := r.reserve(maxReservation)
		kept.TTL = time.Hour
		r.renew(r.t.Context(), kept)
		_, err := waiter.Try(r.t.Context(), 1)
		r.check(err)
		row := (&merger{t: r.t, other: r.other}).row(r.name)
		if len(row.Holds) != 2 || time.Until(time.UnixMicro(row.End())) < time.Hour/2 {
			r.t.Fatalf("VIOLATION: after a renewal and an acquisition the row is %+v", row.Contents)
		}
		return row.reservation == end
	})
}

// The driver still remembers its short round trip. A model of a nearer process writes the row before each statement.
func (r *reserver) afterTheLatencyHasRisen() {
	const latency, age = 100 * time.Millisecond, 10 * time.Millisecond
	acquire(r.t, r.other, r.permit()) // The release of a sole hold would need no revision.
	h := acquire(r.t, r.d, r.permit())
	writes := 0
	ctx := intercept(r.t.Context(), func(s statement) error {
		time.Sleep(latency)
		if strings.HasPrefix(r.stored(), statejson.ReservationStart) {
			return nil
		}
		if s.writes() {
			writes++
		}
		changed := time.Now().Add(-age).UnixMicro()
		_, err := r.direct.Exec(fmt.Sprint("UPDATE pawl_lock SET rev = rev + 7, changed = ", changed, r.where()))
		return err
	})
	r.check(r.d.Release(ctx, h, driver.End{}))
	if writes > 2*maxFasterVersions {
		r.t.Errorf("the release has lost %d times, as if the other process were no nearer", writes)
	}
}

func (r *reserver) isNoHolder() {
	ctx := r.t.Context()
	release(r.t, r.other, acquire(r.t, r.other, mutex(r.name)))
	r.reserve(3 * minReservation)
	if shown, err := r.d.Inspect(ctx, r.name); err != nil || len(shown.Holds) > 0 || shown.Waiters > 0 {
		r.t.Errorf("Inspect shows %+v, %v", shown, err)
	}
	for shown, err := range r.d.List(ctx, r.name) {
		r.t.Errorf("List shows %+v, %v", shown, err)
	}

	errs := make([]error, 2)
	var wg sync.WaitGroup
	for i, d := range []*Driver{r.d, r.other} {
		p := enter(r.t, d, mutex(r.name))
		wg.Go(func() { _, errs[i] = p.Try(ctx, 1) })
	}
	wg.Wait()
	held, ok := errors.AsType[*driver.HeldError](errors.Join(errs...))
	if (errs[0] == nil) == (errs[1] == nil) || !ok || held.By.ID == "" {
		r.t.Errorf("%sof two Try calls one must succeed, and the other name it: %v",
			testkit.ViolationIf(errors.Join(errs...) == nil), errs)
	}

	r.name = rand.Text()
	release(r.t, r.other, acquire(r.t, r.other, mutex(r.name)))
	r.reserve(minReservation)
	_, err := r.direct.Exec("UPDATE pawl_lock SET changed = 1" + r.where())
	r.check(err)
	cleaner := openTable(r.t, r.db.URL, "pawl_lock")
	testkit.Eventually(r.t, "cleanup deletes the unused row", func() bool {
		r.check(cleanUp(ctx, cleaner))
		return (&merger{t: r.t, other: r.other}).row(r.name).rev == 0
	})
}

func (r *reserver) refusalRemovesIt() {
	acquire(r.t, r.other, r.permit())
	takeLastPermit := sync.OnceFunc(func() { acquire(r.t, r.other, r.permit()) })
	r.check(r.try(r.permit(), driver.ErrHeld)(r.besideNearerWriter(takeLastPermit)))
	r.wantNoReservation()
}

func (r *reserver) damagedOnesAreRemoved() {
	for _, value := range []string{`"soon"`, "-1", "99999999999999999999999", fmt.Sprint(time.Now().Add(time.Hour).UnixMicro())} {
		r.name = rand.Text()
		r.holdBeforeWaiters(r.fair(), longQueue)
		_, err := r.direct.Exec("UPDATE pawl_lock SET rev = rev + 7, state = CONCAT('" + statejson.ReservationStart + value +
			",', SUBSTRING(state, 2))" + r.where())
		r.check(err)
		before := r.stored()
		if r.reserve(minReservation) != 0 || r.stored() != before {
			r.t.Errorf("%s has become %s", before, r.stored())
		}
		statements := 0
		r.join(intercept(r.t.Context(), func(statement) error {
			statements++
			return nil
		}), r.d, r.fair())
		if statements > 6 {
			r.t.Errorf("%s: a waiter has joined with %d statements", value, statements)
		}
		r.wantNoReservation()
	}
}

func (r *reserver) someRowsAreRefused() {
	if r.reserve(minReservation) != 0 {
		r.t.Error("a missing row is reserved")
	}
	h := acquire(r.t, r.d, r.once())
	if r.reserve(minReservation) == 0 || r.reserve(minReservation) != 0 {
		r.t.Errorf("the first of two reservations must be applied: %s", r.stored())
	}
	r.check(r.d.Release(r.t.Context(), h, driver.End{Keep: time.Minute}))
	if r.reserve(minReservation) != 0 {
		r.t.Errorf("a stored result is reserved: %s", r.stored())
	}
	r.wantNoReservation()
}
