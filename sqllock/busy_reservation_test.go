package sqllock

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// These tests need no server. busy_reservation_server_test.go has those of the statements.

const testRoundTrip = 20 * time.Millisecond

// reader is a request that reads its row in fake time.
type reader struct {
	contention
	row        record
	offset     time.Duration // of the server's clock
	isNewcomer bool
}

func (r *reader) now() serverTime { return serverTime(time.Now().Add(r.offset).UnixMicro()) }

// read takes a round trip.
func (r *reader) read() {
	time.Sleep(testRoundTrip)
	r.observe(&r.row, r.now(), testRoundTrip)
	if r.isNewcomer {
		r.letOthersReserveFirst()
	}
}

// readNewVersion reads a version of the row that has the given age.
func (r *reader) readNewVersion(age time.Duration) {
	r.row.rev++
	r.row.changedAt = int64(r.now().add(testRoundTrip - age))
	r.read()
}

// reserveFor gives the row a reservation that has the given time left at the next read.
func (r *reader) reserveFor(left time.Duration) {
	r.row.reservation = r.now().add(testRoundTrip + left)
}

func TestWhenARequestReserves(t *testing.T) {
	const never = 1000
	for _, c := range []struct {
		name string
		want int // reads
		read func(*reader)
	}{
		{"faster writers", maxFasterVersions, func(r *reader) { r.readNewVersion(time.Millisecond) }},
		{"equal writers, of which every second needs no read", maxVersions, func(r *reader) {
			r.readNewVersion(time.Duration(r.row.rev%2) * testRoundTrip)
		}},
		{"equal writers", maxVersions, func(r *reader) { r.readNewVersion(testRoundTrip) }},
		{"the clock was set back", maxVersions, func(r *reader) { r.readNewVersion(-time.Hour) }},
		{"a row that stays locked", never, func(r *reader) {
			r.row.rev, r.row.changedAt = 1, int64(r.now().add(testRoundTrip))
			r.read()
		}},
		{"a reserved row", never, func(r *reader) {
			r.reserveFor(minReservation)
			r.readNewVersion(0)
		}},
		{"a stored result", never, func(r *reader) {
			r.row.Kind, r.row.Holds = driver.Once, []state.Hold{{Kind: driver.Once, ID: "kept/a"}}
			r.readNewVersion(0)
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r reader
			reads := 0
			for ; !r.shouldReserve() && reads < never; reads++ {
				c.read(&r)
			}
			if reads != c.want {
				t.Errorf("%s: it reserves after %d reads, want %d", c.name, reads, c.want)
			}
		})
	}
}

func TestHolderReservesBeforeANewRequest(t *testing.T) {
	for _, isNewcomer := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := reader{isNewcomer: isNewcomer}
			for range maxVersions {
				r.reserveFor(minReservation)
				r.readNewVersion(testRoundTrip)
			}
			r.row.reservation = 0
			r.readNewVersion(testRoundTrip)
			if r.shouldReserve() == isNewcomer {
				t.Errorf("newcomer: %v, reserves: %v", isNewcomer, r.shouldReserve())
			}
		})
	}
}

func TestReservationCoversFourRoundTripsWithinItsBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r reader
		r.read()
		r.read()
		if got, want := r.reservationLength(), minReservation+4*testRoundTrip; got != want {
			t.Errorf("it lasts %v, want %v", got, want)
		}
		time.Sleep(time.Minute)
		r.read()
		if got := r.reservationLength(); got != maxReservation {
			t.Errorf("after a pause it lasts %v", got)
		}
	})
}

func TestReservationOfADeadProcessBlocksForAtMostASecond(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name       string
		left, want time.Duration
		step       time.Duration // of the server's clock, before each further read
	}{
		{"short", 100 * ms, 100 * ms, 0},
		{"longest", time.Second, time.Second, 0},
		{"ended", -ms, 0, 0},
		{"too long", 1001 * ms, 0, 0},
		{"clock set forward", time.Second, testRoundTrip, time.Hour},
		{"clock set back", time.Second, testRoundTrip, -time.Hour},
		{"clock stopped", 100 * ms, time.Second, -testRoundTrip},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r reader
			r.reserveFor(c.left)
			r.read()
			began := time.Now()
			for r.reservedByOther() && time.Since(began) < time.Minute {
				r.offset += c.step
				r.read()
			}
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: the request waits for %v, want %v", c.name, got, c.want)
			}
		})
	}
}

func TestRowIsBusyOnlyWhileOthersWriteIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r reader
		check := func(what string, want bool) {
			if r.rowIsBusy != want {
				t.Errorf("%s: busy is %v", what, r.rowIsBusy)
			}
		}
		r.readNewVersion(time.Second)
		check("an old row", false)
		r.readNewVersion(time.Second)
		check("a second version", true)
		r.read()
		check("the same version", false)
		r = reader{}
		r.readNewVersion(5 * time.Millisecond)
		check("a row that was just written", true)
		time.Sleep(justWritten)
		r.read()
		check("that row, once it has stayed locked", false)
	})
}

func TestWhoWritesAReservedRow(t *testing.T) {
	const end = 7
	other := contention{seen: seenReservation{end: end, left: time.Millisecond}}
	owner := contention{seen: other.seen, own: end}
	for _, c := range []struct {
		name                   string
		requests               []*request
		changed, writes, keeps bool
		want                   attemptOutcome
	}{
		{"another request", []*request{{contention: other}}, true, false, true, conflict},
		{"its refusal", []*request{{contention: other}}, false, false, true, applied},
		{"an urgent one", []*request{{contention: other, urgent: true}}, true, true, true, applied},
		{"both", []*request{{contention: other, urgent: true}, {contention: other}}, true, false, true, conflict},
		{"any after its end", []*request{{contention: contention{seen: seenReservation{end: end}}}}, true, true, false, applied},
		{"its owner and another", []*request{{contention: other}, {contention: owner}}, true, true, false, applied},
		{"the refusal of its owner", []*request{{contention: owner}}, false, true, false, applied},
	} {
		rec := &record{reservation: end, Record: state.Record{Changed: c.changed}}
		setResults(c.requests, result{outcome: applied})
		honorReservation(rec, c.requests)
		if rec.Changed != c.writes || (rec.reservation == end) != c.keeps || c.requests[0].result.outcome != c.want {
			t.Errorf("%s: writes %v, the reservation is %d, the outcome %v", c.name, rec.Changed, rec.reservation,
				c.requests[0].result.outcome)
		}
	}
}

func usualContents() state.Contents {
	hold := state.Hold{Kind: driver.Fair, ID: "a:1", Token: 2, Top: 3, Permits: 4, Until: 5, Since: 6, Kept: 7,
		Process: "p", Holder: driver.Holder{Label: "l", Host: "h", Note: "{n},[]", PID: 8}}
	waiter := state.Waiter{ID: "b:1", Process: "q", Kind: driver.Exclusive, Permits: 9, Grace: 10, At: 11}
	return state.Contents{Holds: []state.Hold{hold, {}}, Queue: []state.Waiter{waiter, {}}}
}

func TestReservationIsALeadingFieldThatChangesNoContents(t *testing.T) {
	const end = 1798761600000000
	if got, want := statejson.WithReservation("{}", end), `{"reservation":1798761600000000}`; got != want { // as in test/compat
		t.Errorf("the stored format is %s, want %s", got, want)
	}
	all := usualContents()
	escaped := state.Contents{Holds: []state.Hold{{ID: `"reservation":1,é`, Value: []byte("v")}}}
	for _, want := range []state.Contents{all, {Holds: all.Holds}, {Queue: all.Queue}, {}, escaped} {
		text := statejson.WithReservation(statejson.Encode(want), end)
		var r record
		if err := r.decode(text); err != nil || r.reservation != end || !reflect.DeepEqual(r.Contents, want) {
			t.Errorf("%s is read as %+v, %v", text, r, err)
		}
		if !json.Valid([]byte(text)) || statejson.ReservationIn(statejson.Encode(want)) != 0 || cacheable(&r) {
			t.Errorf("%s is no JSON, has a reservation by itself, or is cached", text)
		}
	}
}

func TestDamagedReservationBlocksNobody(t *testing.T) {
	hold := `"holds":[{"kind":1,"id":"a:1"}]}`
	for _, value := range []any{`"soon"`, "null", "[1]", -1, 0, 1.5, int64(math.MaxInt64), "99999999999999999999999"} {
		synctest.Test(t, func(t *testing.T) {
			var r reader
			err := r.row.decode(fmt.Sprint(statejson.ReservationStart, value, ",", hold))
			r.read()
			if err != nil || len(r.row.Holds) != 1 || r.reservedByOther() {
				t.Errorf("%v: the row is %+v, %v; the request waits: %v", value, r.row.Contents, err, r.reservedByOther())
			}
		})
	}
	for _, rest := range []string{"}", "1,}", "1" + hold} {
		text := statejson.ReservationStart + rest
		if new(record).decode(text) == nil {
			t.Errorf("VIOLATION: %s is no JSON, and is accepted", text)
		}
	}
}
