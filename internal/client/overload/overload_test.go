package overload

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// at returns the instant of a millisecond. The tests begin at 0.
func at(ms int) driver.Instant {
	return driver.Instant(time.Hour).Add(time.Duration(ms) * time.Millisecond)
}

// overloaded returns a lock that has reached a caller too late, who was cancelled after a second.
func overloaded() *Lock {
	l := new(Lock)
	l.OnGrantTooLate(Wait{Since: at(0), Cancellable: true}, at(1000))
	return l
}

func TestWhichLeasesShowAnOverload(t *testing.T) {
	cancelled := Wait{Since: at(0), Cancellable: true}
	timed := Wait{Since: at(0), Cancellable: true, Deadline: at(1000)}
	fair := Wait{Since: at(0), Cancellable: true, Deadline: at(1000), Fair: true}
	fairInQueue := fair
	fairInQueue.Ahead = 9
	fairBehindOne := fair
	fairBehindOne.Ahead = 1
	for _, c := range []struct {
		name  string
		lease Lease
		end   int
		want  bool
	}{
		{"the caller finishes", Lease{Wait: cancelled, Acquired: at(900), CoversWork: true}, 1000, false},
		{"it is cancelled at work", Lease{Wait: cancelled, Acquired: at(900), CoversWork: true, CallerLeft: true}, 1000, true},
		{"it has mostly worked", Lease{Wait: cancelled, Acquired: at(400), CoversWork: true, CallerLeft: true}, 1000, false},
		{"its context was for the wait", Lease{Wait: cancelled, Acquired: at(900), CallerLeft: true}, 1000, false},
		{"its deadline ends the work", Lease{Wait: timed, Acquired: at(900), CoversWork: true}, 1000, true},
		{"its deadline ends it at once", Lease{Wait: timed, Acquired: at(999), Brief: true}, 1000, true},
		{"its deadline was for the wait", Lease{Wait: timed, Acquired: at(900)}, 1000, false},
		{"it ignores its deadline", Lease{Wait: timed, Acquired: at(900), CoversWork: true}, 1200, false},
		{"and others leave meanwhile", Lease{Wait: timed, Acquired: at(900), CoversWork: true, OthersLeft: true}, 1200, true},
		{"fair, behind a slow holder", Lease{Wait: fair, Acquired: at(900), CoversWork: true}, 1000, false},
		{"fair, behind one waiter", Lease{Wait: fairBehindOne, Acquired: at(550), CoversWork: true}, 1000, false},
		{"fair, behind a queue", Lease{Wait: fairInQueue, Acquired: at(900), CoversWork: true}, 1000, true},
	} {
		l := new(Lock)
		l.OnLeaseEnd(c.lease, at(c.end))
		if got := l.Possible(); got != c.want {
			t.Errorf("%s: overloaded is %t, want %t", c.name, got, c.want)
		}
	}
}

func TestWhenAWaiterIsLate(t *testing.T) {
	for _, c := range []struct {
		name string
		wait Wait
		now  int
		want driver.Instant
	}{
		{"before the guess ends", Wait{Since: at(1000), Cancellable: true}, 1000, at(1560)},
		{"before an earlier deadline", Wait{Since: at(1000), Cancellable: true, Deadline: at(1500)}, 1000, at(1280)},
		{"without a context, before its deadline", Wait{Since: at(1000), Deadline: at(9000)}, 1000, at(8560)},
		{"earlier by a handover", Wait{Since: at(1000), Deadline: at(9000), Handover: time.Second}, 1000, at(7560)},
		{"not once it has outlasted the guess", Wait{Since: at(1000), Cancellable: true}, 2250, 0},
		{"not once the overload is forgotten", Wait{Since: at(65000), Cancellable: true}, 65000, 0},
		{"if fair, not without a deadline", Wait{Since: at(1000), Cancellable: true, Fair: true, Ahead: 9}, 1000, 0},
		{"if fair, not in a short queue", Wait{Since: at(1000), Deadline: at(2000), Fair: true, Ahead: 1}, 1000, 0},
		{"if fair, in a long queue", Wait{Since: at(1000), Deadline: at(2000), Fair: true, Ahead: 9}, 1000, at(1560)},
	} {
		if got := overloaded().LateAt(c.wait, at(c.now)); got != c.want {
			t.Errorf("%s: late at %v, want %v", c.name, got.Sub(at(0)), c.want.Sub(at(0)))
		}
	}
}

func TestWaiterThatLeavesBehindTooManyHandoversShowsAnOverload(t *testing.T) {
	for ahead, want := range map[int]bool{20: false, 30: true} {
		l := new(Lock)
		l.OnLeave(Wait{Since: at(0), Cancellable: true, Ahead: ahead, RoundTrip: 20 * time.Millisecond}, at(1000))
		if got := l.Possible(); got != want {
			t.Errorf("behind %d waiters, overloaded is %t", ahead, got)
		}
	}
}

func TestOneCancellationAfterAUsedLeaseIsChance(t *testing.T) {
	l, w := new(Lock), Wait{Since: at(0), Cancellable: true}
	l.OnLeaseEnd(Lease{Wait: w, Acquired: at(100)}, at(200))
	for i, want := range []bool{false, true} {
		l.OnGrantTooLate(w, at(1000))
		if got := l.Possible(); got != want {
			t.Errorf("after %d cancellations, overloaded is %t", i+1, got)
		}
	}
}

func TestWhichWaitsEndTheGuess(t *testing.T) {
	cancellable := Wait{Since: at(1000), Cancellable: true}
	for _, c := range []struct {
		name              string
		wait              Wait
		newestServed, end int
		ends, prolonged   bool
	}{
		{name: "outlasted in order", wait: cancellable, newestServed: 1000, end: 2250, ends: true},
		{name: "outlasted while overtaken", wait: cancellable, newestServed: 1500, end: 2250, prolonged: true},
		{name: "not outlasted", wait: cancellable, newestServed: 1000, end: 2200},
		{name: "without a context", wait: Wait{Since: at(1000), Deadline: at(9000)}, newestServed: 1000, end: 2250},
	} {
		l := overloaded()
		l.OnServed(at(c.newestServed))
		l.OnServed(c.wait.Since)
		prolonged := l.OnFinish(c.wait, at(c.end))
		ends := l.LateAt(Wait{Since: at(c.end), Cancellable: true}, at(c.end)) == 0
		if ends != c.ends || prolonged != c.prolonged {
			t.Errorf("%s: the guess ends: %t; it has prolonged the wait: %t", c.name, ends, prolonged)
		}
	}
}

func TestDeadlineIsNoGuess(t *testing.T) {
	l, next := new(Lock), Wait{Since: at(1000), Cancellable: true}
	l.OnGrantTooLate(Wait{Since: at(0), Cancellable: true, Deadline: at(1000)}, at(1000))
	if got := l.LateAt(next, at(1000)); got != 0 {
		t.Errorf("a waiter without a deadline is late at %v", got.Sub(at(0)))
	}
	l.OnServed(at(1500))
	if prolonged := l.OnFinish(next, at(3000)); prolonged {
		t.Error("a guess has prolonged its wait")
	}
}

func TestGrantTooLateShowsNoOverloadOfAFairLock(t *testing.T) {
	l := new(Lock)
	l.OnGrantTooLate(Wait{Since: at(0), Deadline: at(1000), Fair: true}, at(1000))
	if l.Possible() {
		t.Error("the lock is overloaded, although one slow holder may be the reason")
	}
}

func TestOnlyASecondLateLeaseShowsTheWork(t *testing.T) {
	l := new(Lock)
	lease := Lease{Wait: Wait{Since: at(0), Cancellable: true}, Acquired: at(700), CoversWork: true, CallerLeft: true}
	for i, want := range []time.Duration{0, 300 * time.Millisecond} {
		l.OnLeaseEnd(lease, at(1000))
		if got := l.estimate.work; got != want {
			t.Errorf("after %d late leases the work is %v, want %v", i+1, got, want)
		}
	}
}

// Work that has hung repeatedly leaves an estimate that no lease corrects.
func TestLostPositionsCorrectAWrongEstimate(t *testing.T) {
	l := overloaded()
	l.estimate.needed, l.estimate.work = 500*time.Millisecond, 300*time.Millisecond
	for range 16 {
		l.OnLostPosition(Wait{Since: at(1000)}, at(2000))
	}
	if needed := l.estimate.needed; needed >= 300*time.Millisecond {
		t.Errorf("a caller is still thought to need %v", needed)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	memory := Memory[int]{}
	for name := range 2 * maxNames {
		memory.Store(name, *overloaded())
	}
	if len(memory) != maxNames {
		t.Errorf("%d names are remembered, want %d", len(memory), maxNames)
	}
}

func TestUsedLeaseSeparatesTwoLateOnes(t *testing.T) {
	l, w := new(Lock), Wait{Since: at(0), Deadline: at(1000)}
	late := Lease{Wait: w, Acquired: at(700), CoversWork: true, CallerLeft: true}
	l.OnLeaseEnd(late, at(1000))
	l.OnLeaseEnd(Lease{Wait: Wait{Since: at(0)}, Acquired: at(990)}, at(1000))
	l.OnLeaseEnd(late, at(1000))
	if got := l.estimate.work; got != 10*time.Millisecond {
		t.Errorf("the work is %v, want that of the used lease", got)
	}
}

func TestLeaseWhoseCallerHasLeftIsNotUsed(t *testing.T) {
	l, w := new(Lock), Wait{Since: at(0), Cancellable: true}
	l.OnLeaseEnd(Lease{Wait: w, Acquired: at(100), CallerLeft: true}, at(1000))
	l.OnGrantTooLate(w, at(1000))
	if !l.Possible() {
		t.Error("the second cancellation was taken for chance")
	}
}

func TestLostPositionLimitsTheWorkToTheStay(t *testing.T) {
	l := overloaded()
	l.OnLeaseEnd(Lease{Wait: Wait{Since: at(1000)}, Acquired: at(1000)}, at(30_000))
	l.OnLostPosition(Wait{Since: at(30_000)}, at(31_000))
	if got := l.estimate.work; got > time.Second {
		t.Errorf("the work is still thought to take %v", got)
	}
}

func TestNewOverloadStartsWithoutTheGuessOfAForgottenOne(t *testing.T) {
	l := overloaded()
	l.OnGrantTooLate(Wait{Since: at(99_000), Deadline: at(100_000)}, at(100_000))
	if got := l.LateAt(Wait{Since: at(100_000), Cancellable: true}, at(100_000)); got != 0 {
		t.Errorf("a waiter without a deadline is late at %v", got.Sub(at(0)))
	}
}
