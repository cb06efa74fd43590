package sqllock

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl/driver"
)

func TestRenewalThatTimesOutInterruptsOneCall(t *testing.T) {
	const long, short = 2 * time.Second, 100 * time.Millisecond
	type batch struct {
		name string
		age  time.Duration
	}
	for _, c := range []struct {
		what      string
		batches   []batch // the oldest first
		hasRun    bool    // the renewal has had a connection
		waited    time.Duration
		interrupt string
	}{
		{what: "the batch of its name", batches: []batch{{"old", long}, {"renewed", long - short}}, waited: time.Second, interrupt: "renewed"},
		{what: "otherwise the oldest", batches: []batch{{"old", long}, {"new", long - short}}, waited: time.Second, interrupt: "old"},
		{what: "otherwise another call", batches: []batch{{"new", short}}, waited: time.Second, interrupt: "other call"},
		{what: "not a recent batch of its name", batches: []batch{{"renewed", short}}, waited: time.Second},
		{what: "none if it has had a connection", batches: []batch{{"old", long}}, hasRun: true, waited: time.Second},
		{what: "none after a short wait", batches: []batch{{"old", long}}, waited: short},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, interrupted := idleScheduler(t), ""
			otherCall, end := s.driver.opener.Begin(t.Context())
			defer end()
			time.Sleep(2 * long)
			for _, b := range c.batches {
				s.inFlight[b.name] = &attempt{began: time.Now().Add(-b.age), cancel: func() { interrupted += b.name }}
			}
			renewal := s.addRenewal("renewed")
			if c.hasRun {
				renewal.attempts = 1
			}

			timedOut, cancel := context.WithTimeout(t.Context(), 0)
			defer cancel()
			s.driver.afterRenewal(timedOut, []*request{renewal}, driver.Now().Add(-c.waited))
			if otherCall.Err() != nil {
				interrupted += "other call"
			}
			if interrupted != c.interrupt {
				t.Errorf("%s: it has interrupted %q, want %q", c.what, interrupted, c.interrupt)
			}
		})
	}
}

// fullServer is a model of a database that has no connection left.
type fullServer struct{ noServer }

func (fullServer) Connect(context.Context) (sqldriver.Conn, error) {
	return nil, &pgconn.PgError{Code: "53300"}
}

// The batch may have the last connection, and only be waiting for a slow commit.
func TestRenewalInterruptsNoOtherNameOnAFullServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := sql.OpenDB(fullServer{})
		defer db.Close()
		d := New(db, PostgreSQL, nil)
		defer d.Close()
		sent := driver.Now()
		d.scheduler.inFlight["other"] = &attempt{began: time.Now(), cancel: func() { t.Error("the batch is interrupted") }}
		d.connect(t.Context())

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		<-ctx.Done()
		d.afterRenewal(ctx, []*request{d.scheduler.addRenewal("renewed")}, sent)
	})
}

func TestOldestOfManyBatchesIsInterrupted(t *testing.T) {
	s, now := idleScheduler(t), time.Now()
	var interrupted []int
	for age := range maxInFlight {
		name := fmt.Sprint(age)
		s.inFlight[name] = &attempt{began: now.Add(-time.Duration(age) * time.Second), cancel: func() {
			interrupted = append(interrupted, maxInFlight-1-age)
			delete(s.inFlight, name)
		}}
	}

	for range maxInFlight {
		s.interruptOldest(0)
	}
	if len(interrupted) != maxInFlight || !slices.IsSorted(interrupted) {
		t.Errorf("they are interrupted in the order %v", interrupted)
	}
}

func TestRenewalThatHasNotTimedOutInterruptsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, sent := idleScheduler(t), driver.Now()
		otherCall, end := s.driver.opener.Begin(t.Context())
		defer end()
		time.Sleep(time.Minute)

		s.driver.afterRenewal(t.Context(), []*request{s.addRenewal("renewed")}, sent)
		if err := otherCall.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestBatchIsNotInterruptedBeforeItRuns(t *testing.T) {
	s := idleScheduler(t)
	s.inFlight["renewed"] = &attempt{}
	s.interrupt([]*request{s.addRenewal("renewed")}, 0)
	if found := s.interruptOldest(0); found {
		t.Error("a batch without a statement is interrupted")
	}
}

func TestRenewalWithAnAnswerHasNotLackedAConnection(t *testing.T) {
	s := idleScheduler(t)
	r := s.addRenewal("renewed")
	close(r.done)
	if s.lackedConnection([]*request{r}) {
		t.Error("a renewal that has finished at its first attempt has lacked a connection")
	}
}

func TestInterruptionIsATimeoutForTheCaller(t *testing.T) {
	interrupted, answered := &request{result: failedWriteResult(context.Canceled)}, &request{result: result{outcome: applied}}
	reportAsTimeout([]*request{interrupted, answered})
	if res := interrupted.result; res.outcome != unknown || !errors.Is(res.err, context.DeadlineExceeded) {
		t.Errorf("the interrupted request has the result %+v", res)
	}
	if err := answered.result.err; err != nil {
		t.Errorf("the request with an answer has the error %v", err)
	}
}

func TestOnlyARenewalThatLacksAConnectionHoldsCallsBack(t *testing.T) {
	s := idleScheduler(t)
	want := func(what string, want bool) {
		t.Helper()
		if got := s.hasRunnableRenewal(); got != want {
			t.Errorf("with %s: got %v", what, got)
		}
	}

	want("no request", false)
	s.pending = []*request{s.driver.newRequest("other", nil)}
	want("another request", false)
	s.pending = nil
	s.addRenewal("renewed")
	want("a renewal", true)
	s.inFlight["renewed"] = &attempt{}
	want("a renewal whose name is busy", false)
}
