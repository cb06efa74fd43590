package redlock_test

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

var errMemberDown = errors.New("the member is down")

// resultMember is a member whose deletions can fail alone.
type resultMember struct {
	*memlock.Driver
	deleteErr error
}

func (m *resultMember) DeleteResult(ctx context.Context, r driver.Result) error {
	if m.deleteErr != nil {
		return m.deleteErr
	}
	return m.Driver.DeleteResult(ctx, r)
}

// withResults runs f on a quorum whose members have these results of the name "a"; "" is none.
func withResults(t *testing.T, values [3]string, f func(t *testing.T, d *redlock.Driver, ms []*resultMember)) {
	synctest.Test(t, func(t *testing.T) {
		var ms []*resultMember
		var members []driver.Driver
		for _, value := range values {
			m := &resultMember{Driver: memlock.New()}
			if value != "" {
				putResult(t, m, value)
			}
			ms = append(ms, m)
			members = append(members, m)
		}
		d := redlock.New(members, nil)
		defer d.Close()
		f(t, d, ms)
	})
}

func putResult(t *testing.T, s driver.ResultStore, value string) {
	t.Helper()
	if err := s.PutResult(t.Context(), "a", []byte(value), time.Hour); err != nil {
		t.Fatal(err)
	}
}

// wantResult fails unless the name "a" has value as its result; "" is none.
func wantResult(t *testing.T, s driver.ResultStore, value string) driver.Result {
	t.Helper()
	r, err := s.Result(t.Context(), "a")
	if string(r.Value) != value || err != nil && (value != "" || !errors.Is(err, driver.ErrNotHeld)) {
		t.Fatalf("VIOLATION: the result is %q, %v, want %q", r.Value, err, value)
	}
	return r
}

func TestResultIsTheGreatestOfAnyMember(t *testing.T) {
	for _, values := range [][3]string{{"", "", "2"}, {"1", "2", "1"}, {"2", "", "1"}} {
		withResults(t, values, func(t *testing.T, d *redlock.Driver, ms []*resultMember) {
			wantResult(t, d, "2")
			listed := 0
			for r, err := range d.ListResults(t.Context(), "") {
				if err := errors.Join(err, d.DeleteResult(t.Context(), r)); err != nil || string(r.Value) != "2" {
					t.Errorf("listed and deleted %q: %v", r.Value, err)
				}
				listed++
			}
			if listed != 1 {
				t.Errorf("%d results are listed", listed)
			}
			wantResult(t, d, "")
		})
	}
}

func TestResultsNeedAMajority(t *testing.T) {
	withResults(t, [3]string{"1", "1", "1"}, func(t *testing.T, d *redlock.Driver, ms []*resultMember) {
		ms[0].Break(errMemberDown)
		putResult(t, d, "2")
		ms[0].Break(nil)
		ms[1].Break(errMemberDown)
		wantResult(t, d, "2")

		ms[2].Break(errMemberDown)
		_, readErr := d.Result(t.Context(), "a")
		for _, err := range []error{readErr, d.PutResult(t.Context(), "a", []byte("3"), time.Hour)} {
			if _, ok := errors.AsType[*redlock.QuorumError](err); !ok {
				t.Errorf("with one member of three: %v", err)
			}
		}
	})
}

func TestDeleteResultNeedsAllMembers(t *testing.T) {
	withResults(t, [3]string{"1", "1", "1"}, func(t *testing.T, d *redlock.Driver, ms []*resultMember) {
		mustFail := func(r driver.Result) {
			t.Helper()
			if err := d.DeleteResult(t.Context(), r); err == nil || errors.Is(err, driver.ErrNotHeld) {
				t.Fatalf("DeleteResult while a member has a copy: %v", err)
			}
		}
		ms[2].Break(errMemberDown)
		r := wantResult(t, d, "1")
		mustFail(r)
		wantResult(t, ms[0], "1")

		ms[2].Break(nil)
		ms[1].deleteErr = errMemberDown
		mustFail(r)
		wantResult(t, d, "1")

		ms[1].deleteErr = nil
		if err := d.DeleteResult(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		wantResult(t, d, "")
	})
}

func TestDeleteResultKeepsANewerCopyAtAMemberThatWasDown(t *testing.T) {
	withResults(t, [3]string{"1", "1", ""}, func(t *testing.T, d *redlock.Driver, ms []*resultMember) {
		time.Sleep(time.Minute)
		ms[2].Break(errMemberDown)
		r := wantResult(t, d, "1")
		ms[2].Break(nil)
		putResult(t, ms[2], "1")
		if err := d.DeleteResult(t.Context(), r); err == nil {
			t.Error("DeleteResult succeeds although a member has a result")
		}
		wantResult(t, ms[2], "1")
	})
}

func TestResultsOfMembersWithoutThem(t *testing.T) {
	var members []driver.Driver
	for range 3 {
		members = append(members, &testkit.Faulty{Store: memlock.New()})
	}
	d := redlock.New(members, nil)
	defer d.Close()
	_, err := d.Result(t.Context(), "a")
	errs := []error{err, d.DeleteResult(t.Context(), driver.Result{Name: "a"}), d.PutResult(t.Context(), "a", nil, time.Hour)}
	for _, err := range d.ListResults(t.Context(), "") {
		errs = append(errs, err)
	}
	for i := range 4 {
		if i >= len(errs) || !errors.Is(errs[i], errors.ErrUnsupported) {
			t.Fatalf("want errors.ErrUnsupported from all four methods, got %v", errs)
		}
	}
}

// slowResultLister takes a minute to list its results. If silent is set, it responds to no inspection either.
type slowResultLister struct {
	*memlock.Driver
	silent bool
}

func (m slowResultLister) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	task.Sleep(ctx, time.Minute)
	return m.Driver.ListResults(ctx, prefix)
}

func (m slowResultLister) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if m.silent {
		<-ctx.Done()
	}
	return m.Driver.Inspect(ctx, name)
}

func TestListResultsWaitsOnlyForMembersThatRespond(t *testing.T) {
	for silent := range 3 {
		synctest.Test(t, func(t *testing.T) {
			var members []driver.Driver
			for i := range 3 {
				m := slowResultLister{Driver: memlock.New(), silent: i < silent}
				putResult(t, m, "1")
				members = append(members, m)
			}
			d := redlock.New(members, &redlock.Options{NodeTimeout: time.Second})
			defer d.Close()
			var errs []error
			for _, err := range d.ListResults(t.Context(), "") {
				errs = append(errs, err)
			}
			if len(errs) != 1 || (errs[0] == nil) != (silent < 2) {
				t.Errorf("with %d silent members of three, ListResults yields the errors %v", silent, errs)
			}
		})
	}
}

// onceOfA makes a request a Once of the name that putResult and wantResult use.
func onceOfA(r *driver.Request) { r.Kind, r.Name = driver.Once, "a" }

var paid = driver.End{Keep: time.Hour, Value: []byte("paid")}

func TestOneCopyOfAResultPrevailsOverLaterVotes(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		putResult(t, q[0], "paid")
		inject("Try", respondsAfter(roundTrip), rs[1:]...)
		wantIs(t, "a second run", mustNotGrant(t, d, onceOfA), driver.ErrDone)
	})
}

func TestResultWaitsForASlowMember(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		putResult(t, q[0], "paid")
		inject("Result", respondsAfter(roundTrip), rs[0])
		wantResult(t, d, "paid")
	})
}

func TestResultIsStoredAtAMemberWhoseVoteGotNoResponse(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("Try", responseLost, rs[2])
		h, _ := get(t, d, onceOfA)
		check(t, d.Release(t.Context(), h, paid))
		synctest.Wait() // Release needs only a majority.
		wantResult(t, q[2], "paid")
	})
}

// The renewal overtakes the request for the vote, and its ErrNotHeld arrives after the vote.
func TestResultIsStoredAtAMemberThatVotedDuringARenewal(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("Try", arrivesAfter(roundTrip), rs[2])
		inject("Renew", respondsAfter(2*roundTrip), rs[2])
		h, _ := get(t, d, onceOfA)
		inject("Try", notApplied, rs[2])
		check(t, renew(t, d, h))
		time.Sleep(3 * roundTrip)
		check(t, d.Release(t.Context(), h, paid))
		wantResult(t, q[2], "paid")
	})
}

func TestReleaseOfAnEarlierVoteIsNoCopyOfTheResult(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("Release", respondsAfter(roundTrip), rs[0])
		h := getAtSecondAttempt(t, d, rs, synctest.Wait, onceOfA)
		inject("Release", requestLost, rs[2])
		mustNotSucceed(t, "storing a result at one member", d.Release(t.Context(), h, paid))
	})
}

func TestPlainReleaseDoesNotEraseAPendingResult(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		h, _ := get(t, d, onceOfA)
		inject("Release", requestLost, rs...)
		mustNotSucceed(t, "Release", d.Release(t.Context(), h, paid))
		inject("Release", nil, rs...)
		check(t, d.Release(t.Context(), h, driver.End{}))
		wantResult(t, d, "paid")
	})
}

func TestDeleteResultKeepsAnUnseenCopyOfAnotherResult(t *testing.T) {
	for name, later := range map[string][3]string{
		"it has another value":     {"", "", "2"},
		"a seen copy was replaced": {"1", "", "1"},
	} {
		t.Run(name, func(t *testing.T) {
			withResults(t, [3]string{"1", "1", ""}, func(t *testing.T, d *redlock.Driver, ms []*resultMember) {
				r := wantResult(t, d, "1")
				for i, value := range later {
					if value != "" {
						putResult(t, ms[i], value)
					}
				}
				mustNotSucceed(t, "DeleteResult", d.DeleteResult(t.Context(), r))
				wantResult(t, ms[2], later[2])
			})
		})
	}
}

// The third member lacks the hold, and would accept the result.
func TestPutResultLeavesNoCopyBesideAHold(t *testing.T) {
	for name, c := range map[string]struct {
		kind    driver.Kind
		inspect testkit.Fault
		want    error
	}{
		"a running Once": {driver.Once, nil, driver.ErrHeld},
		"a mutex":        {driver.Exclusive, nil, driver.ErrMismatch},
		"a hold that cannot be read": {driver.Once, func(context.Context, testkit.Call) error { return driver.ErrDenied },
			driver.ErrDenied},
	} {
		t.Run(name, func(t *testing.T) {
			withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
				inject("Try", notApplied, rs[2])
				get(t, d, func(r *driver.Request) { r.Kind, r.Name = c.kind, "a" })
				inject("Inspect", c.inspect, rs...)
				wantIs(t, "PutResult", d.PutResult(t.Context(), "a", []byte("1"), time.Hour), c.want)
				wantResult(t, q[2], "")
			})
		})
	}
}

func TestPutResultNeedsAMajorityOfWrites(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("PutResult", requestLost, rs[1:]...)
		mustNotSucceed(t, "PutResult at one member", d.PutResult(t.Context(), "a", []byte("1"), time.Hour))
	})
}

func TestLatePutResultStoresTheValueOfItsCall(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("PutResult", arrivesAfter(2*roundTrip), rs[2])
		ctx, cancel := context.WithTimeout(t.Context(), roundTrip)
		defer cancel()
		value := []byte("paid")
		check(t, d.PutResult(ctx, "a", value, time.Hour))
		clear(value)
		time.Sleep(2 * roundTrip)
		wantResult(t, q[2], "paid")
	})
}
