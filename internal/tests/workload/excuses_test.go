package workload

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// Each test here shows that a check allows for a documented limit, and for no more than that.

// expect runs one check, which must reject h or accept it.
func expect(t *testing.T, h *History, check string, rejected bool) {
	t.Helper()
	if h.Aborted != nil {
		t.Fatalf("the run was aborted: %v", h.Aborted)
	}
	found := Check(h, check)
	if rejected && len(found) == 0 {
		t.Errorf("the check %s has found nothing", check)
	}
	if !rejected && len(found) > 0 {
		t.Errorf("a false alarm: %v", found)
	}
}

func TestCallMayWaitForEndedOuterLease(t *testing.T) {
	locks := []Lock{{Kind: Exclusive, Name: mutexName}}
	waiter := &Step{Do: "lock", Locks: locks, At: 2 * second, WithoutCancel: true}
	orphan := &Step{Do: "lock", Locks: locks, Work: 5 * second, IgnoresLoss: true, Nested: []*Step{waiter}}
	parent := &Step{Do: "lock", Locks: locks, Work: second, UnlockEarly: true, Nested: []*Step{orphan}}
	root := Step{Do: "lock", Locks: locks, Work: 10 * second, Nested: []*Step{parent}}

	cases := map[string]struct {
		change   func(orphan *Lease)
		rejected bool
	}{
		"it still works":     {func(*Lease) {}, false},
		"it is valid":        {func(l *Lease) { l.Invalid = 0 }, true},
		"it ends later":      {func(l *Lease) { l.Valid = 3 * time.Second }, true},
		"its work has ended": {func(l *Lease) { l.Done = 3 * time.Second }, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := record(t, root)
			c.change(h.Leases[2])
			expect(t, h, "re-entry", c.rejected)
		})
	}
}

func TestDeadWaiterMayDelayQueueLongAfterItsCrash(t *testing.T) {
	locks := []Lock{{Kind: Fair, Name: mutexName}}
	holder := Step{Do: "lock", Locks: locks, Work: 60 * second}
	leaving := Step{Do: "lock", Locks: locks, Timeout: second}
	next := Step{Do: "lock", Locks: locks, Work: 10 * second}

	cases := map[string]struct {
		exit     Exit
		delay    time.Duration
		rejected bool
	}{
		"for its time":    {Crashed, 2 * time.Second, false},
		"for longer":      {Crashed, 3 * time.Second, true},
		"without a crash": {"", 2 * time.Second, true},
	}
	limits := map[string]Traits{"each": {DeadWaiter: 2 * time.Second}, "group": {DeadWaiterGroup: 2 * time.Second}}
	for limit, traits := range limits {
		for name, c := range cases {
			t.Run(limit+"/"+name, func(t *testing.T) {
				h := recordWith(t, traits, holder, leaving, next)
				if dead := h.Calls[1]; c.exit != "" {
					dead.Process.Exit = c.exit
					dead.Process.Exiting = dead.Answered
					dead.Process.Exited = dead.Answered
				}
				h.Leases[1].Granted += c.delay
				expect(t, h, "idle", c.rejected)
			})
		}
	}
}

func TestFairWaiterMayLeaveInAnOverload(t *testing.T) {
	// The fourth call gets the lock too late, behind a holder and two waiters. The sixth times out behind the fifth.
	locks := []Lock{{Kind: Fair, Name: mutexName}}
	queued := Step{Do: "lock", Locks: locks, Work: second}
	tooLate := Step{Do: "lock", Locks: locks, Work: second, Timeout: 3500 * millisecond}
	holder := Step{Do: "lock", Locks: locks, Work: 3 * second, At: 10 * second}
	leaving := Step{Do: "lock", Locks: locks, Work: second, At: 10 * second, Timeout: 2 * second}
	next := Step{Do: "lock", Locks: locks, At: 11 * second}

	cases := map[string]struct {
		change   func(h *History, leaving *Call)
		rejected bool
	}{
		"most of its time has passed": {func(*History, *Call) {}, false},
		"most of its time is left": {func(_ *History, c *Call) {
			c.Cancelled += 5 * time.Second
			c.Answered, c.Ended = c.Cancelled, c.Cancelled
		}, true},
		"another process saw the overload": {func(h *History, _ *Call) { h.Calls[3].Process = &Process{} }, true},
		"the overload is forgotten": {func(h *History, _ *Call) {
			late := h.Calls[3].Leases[0]
			late.Granted, late.Done = late.Call.Began+time.Millisecond, late.Call.Began+10*time.Millisecond
			late.Call.Cancelled = late.Done
		}, true},
		"it has no deadline":         {func(_ *History, c *Call) { c.Deadline = false }, true},
		"it gets another error":      {func(_ *History, c *Call) { c.Err = pawl.ErrUnavailable }, true},
		"no caller was reached late": {func(h *History, _ *Call) { h.Calls[3].Cancelled = 0 }, true},
		"that one had a short queue": {func(h *History, _ *Call) { h.Calls[1].Answered = h.Calls[1].Began }, true},
		"it is a candidate": {func(h *History, _ *Call) {
			for _, c := range h.Calls {
				c.Step.Locks = []Lock{{Kind: Leader, Name: mutexName}}
			}
		}, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := record(t, queued, queued, queued, tooLate, holder, leaving, next)
			left := h.Calls[5]
			h.Calls[3].Process = left.Process
			left.Cancelled = h.Calls[6].Leases[0].Granted + 500*time.Millisecond
			left.Answered, left.Ended = left.Cancelled, left.Cancelled
			c.change(h, left)
			expect(t, h, "fairness", c.rejected)
		})
	}
}

func TestShortLeaseOfAllMayEndDuringPollsOfOthers(t *testing.T) {
	all := Step{Do: "all", Locks: segments, Work: 10 * second}

	cases := map[string]struct {
		maxHold  Duration
		rejected bool
	}{
		"shorter than two polls": {1500 * millisecond, false},
		"longer than two polls":  {2500 * millisecond, true},
		"without a limit":        {0, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := recordWith(t, Traits{Poll: time.Second}, all, all)
			for _, l := range h.Calls[0].Leases {
				l.Done = l.Granted
			}
			h.Calls[1].Step.MaxHold = c.maxHold
			expect(t, h, "idle", c.rejected)
		})
	}
}

func TestSilenceMayLastUntilCallsOfAllGiveUp(t *testing.T) {
	const giveUp = 100 * time.Second // ten callers, ten rounds, a poll of one second

	cases := map[string]struct {
		maxHold Duration
		silence time.Duration
		stuck   bool
	}{
		"until then":      {second, maxSilence + giveUp - time.Second, false},
		"for longer":      {second, maxSilence + giveUp + time.Second, true},
		"without a limit": {0, maxSilence + time.Second, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			holder := Step{Do: "lock", Locks: segments[:1], Work: Duration(c.silence)}
			waiters := Step{Do: "all", Locks: segments, MaxHold: c.maxHold, MoreCallers: 9}
			h := recordWith(t, Traits{Poll: time.Second}, holder, waiters)
			if stuck := h.Aborted != nil && h.Aborted.Check == "stuck"; stuck != c.stuck {
				t.Errorf("stuck: %v, want %v; the run ended with %v", stuck, c.stuck, h.Aborted)
			}
		})
	}
}

func TestDamageMayUseAnAttemptWithoutARun(t *testing.T) {
	schedule := Step{Do: "schedule", Locks: []Lock{jobMutex}, Timeout: 5 * second}
	job := Step{Do: "job", Locks: []Lock{jobMutex}, At: 2500 * millisecond}
	const due = 2 * time.Second

	cases := map[string]struct {
		attempts int
		name     string
		at       Moment
		rejected bool
	}{
		"the only attempt": {1, scheduleName, due, false},
		"one of two":       {2, scheduleName, due, true},
		"of another lock":  {1, mutexName, due, true},
		"before the tick":  {1, scheduleName, due - time.Second, true},
		"after the read":   {1, scheduleName, due + time.Second, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := record(t, schedule, job)
			h.Program.Attempts = c.attempts
			h.Runs = slices.DeleteFunc(h.Runs, func(r *Run) bool { return r.Due == due })
			shown := h.Calls[1].Job
			*shown = pawl.Job{Last: shown.Last} // without its recent runs
			shown.Last.Outcome = "failed"
			shown.Last.Error = "the tick has no attempts left"
			h.Disturbances = []*Disturbance{{Effect: DataLost, Name: c.name, From: c.at, To: c.at + time.Millisecond}}
			expect(t, h, "job-history", c.rejected)
		})
	}
}

// A node stops while it claims the tick of 2 s, and returns at 2.5 s.
func TestAbandonedTickMayWaitForAPoll(t *testing.T) {
	const slowPoll, fastPoll = 400 * time.Millisecond, 100 * time.Millisecond
	standby := Step{Do: "schedule", Locks: []Lock{jobMutex}, Timeout: 7 * second}

	cases := map[string]struct {
		poll       time.Duration
		stops      Duration
		skipMissed bool
		missing    Moment
		rejected   bool
	}{
		"that tick":             {slowPoll, 1900 * millisecond, true, 2 * time.Second, false},
		"the next tick":         {slowPoll, 1900 * millisecond, true, 3 * time.Second, false},
		"a tick after the poll": {slowPoll, 1900 * millisecond, true, 4 * time.Second, true},
		"a poll in time":        {fastPoll, 1900 * millisecond, true, 2 * time.Second, true},
		"without polls":         {0, 1900 * millisecond, true, 2 * time.Second, true},
		"without a claim":       {slowPoll, 2200 * millisecond, true, 2 * time.Second, true},
		"without SkipMissed":    {slowPoll, 1900 * millisecond, false, 2 * time.Second, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			stopping := Step{Do: "schedule", Locks: []Lock{jobMutex}, Timeout: c.stops}
			h := recordWith(t, Traits{Poll: c.poll}, stopping, standby)
			h.Program.SkipMissed = c.skipMissed
			h.Calls[0].Ended = 2500 * time.Millisecond
			h.Runs = slices.DeleteFunc(h.Runs, func(r *Run) bool { return r.Due == c.missing })
			expect(t, h, "tick-missed", c.rejected)
		})
	}
}

func TestSkewDelaysOnlyWhatNeedsTheServersClock(t *testing.T) {
	locks := []Lock{{Kind: Exclusive, Name: mutexName}}
	expiring := Step{Do: "lock", Locks: locks, Work: 2 * second, NoKeepalive: true}
	kept := Step{Do: "lock", Locks: locks, MinHold: second}
	waiter := Step{Do: "lock", Locks: locks, Work: 20 * second}

	cases := map[string]struct {
		holder         Step
		began, granted Moment // of the waiter
		rejected       bool
	}{
		"an expiry, for a new waiter":     {expiring, 4 * time.Second, 5 * time.Second, false},
		"an expiry that was observed":     {expiring, 3 * time.Second, 5 * time.Second, true},
		"a minimum hold":                  {kept, time.Second, 9 * time.Second, false},
		"a minimum hold, beyond the skew": {kept, time.Second, 10 * time.Second, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := recordWith(t, Traits{Skew: 8 * time.Second}, c.holder, waiter)
			h.Calls[1].Began = c.began
			h.Leases[1].Granted = c.granted
			expect(t, h, "idle", c.rejected)
		})
	}
}

func TestLoopMayOvertakeOnlyWhereChanceOrLatencyDecides(t *testing.T) {
	waiter := Step{Do: "lock", Locks: []Lock{{Kind: Exclusive, Name: mutexName}}}
	conflicts := Traits{Contention: time.Millisecond}
	uneven := Traits{Contention: time.Millisecond, UnevenLatency: true}

	cases := map[string]struct {
		traits   Traits
		waiters  int
		work     Duration // two round trips take 6 ms
		rejected bool
	}{
		"one waiter":       {conflicts, 1, 5 * millisecond, true},
		"a distant waiter": {uneven, 1, 5 * millisecond, false},
		"two waiters":      {conflicts, 2, 5 * millisecond, false},
		"a loop with work": {conflicts, 2, 7 * millisecond, true},
		"no conflicts":     {Traits{}, 2, 5 * millisecond, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			loop := Step{Do: "lock", Locks: waiter.Locks, Work: c.work, MoreRounds: 40}
			h := recordWith(t, c.traits, []Step{loop, waiter, waiter}[:1+c.waiters]...)
			h.Program.Latency = millisecond
			h.Leases = slices.DeleteFunc(h.Leases, func(l *Lease) bool { return l.Call.Process.Slot > 0 })
			for _, call := range h.Calls {
				if call.Process.Slot > 0 {
					call.Ended = time.Second
				}
			}
			expect(t, h, "starvation", c.rejected)
		})
	}
}

func TestWriterMayWaitForThePollOfAnEarlierLocalReader(t *testing.T) {
	reader := Step{Do: "lock", Locks: []Lock{{Kind: Read, Name: mutexName}}}
	writer := Step{Do: "lock", Locks: []Lock{{Kind: Write, Name: mutexName}}}
	loop := Step{Do: "lock", Locks: reader.Locks, At: second, Work: 100 * millisecond, MoreRounds: 20}

	cases := map[string]struct {
		change   func(h *History, reader *Call)
		rejected bool
	}{
		"it polls":           {func(*History, *Call) {}, false},
		"it is notified":     {func(h *History, _ *Call) { h.Traits.Poll = 0 }, true},
		"it came later":      {func(_ *History, c *Call) { c.Began = time.Second }, true},
		"it has been served": {func(_ *History, c *Call) { c.Answered = time.Second }, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := recordWith(t, Traits{Poll: time.Second}, reader, writer, loop)
			h.Calls[0].Process = h.Calls[1].Process
			h.Calls[0].Answered = 2 * time.Second
			h.Calls[1].Ended = 3 * time.Second
			c.change(h, h.Calls[0])
			expect(t, h, "starvation", c.rejected)
		})
	}
}

func TestEachCallOfAllMayCostAPoll(t *testing.T) {
	all := Step{Do: "all", Locks: segments, MoreCallers: 1}
	for unused, rejected := range map[Moment]bool{5 * time.Second: false, 6 * time.Second: true} {
		h := recordWith(t, Traits{Poll: time.Second}, all, all) // four calls, and the usual poll
		for _, c := range h.Calls {
			c.Began = time.Nanosecond
			c.Answered = unused
			c.Ended = unused
		}
		expect(t, h, "idle", rejected)
	}
}

func TestConflictsMayOutlastClose(t *testing.T) {
	step := Step{Do: "lock", Locks: []Lock{{Kind: Fair, Name: mutexName}}, Work: second}
	cases := map[string]struct {
		contention      time.Duration
		exiting, exited Moment
		clean           bool
	}{
		"a slow Close of a waiter": {time.Millisecond, time.Second / 2, 3 * time.Second, false},
		"one of two seconds":       {time.Millisecond, time.Second/2 + 10, 2500 * time.Millisecond, false},
		"a quick one":              {time.Millisecond, time.Second / 2, 2400 * time.Millisecond, true},
		"after its wait":           {time.Millisecond, 1500 * time.Millisecond, 4 * time.Second, true},
		"no conflicts":             {0, time.Second / 2, 3 * time.Second, true},
	}
	for name, c := range cases {
		h := recordWith(t, Traits{Contention: c.contention}, step, step)
		p := h.Calls[1].Process
		p.Exit, p.Exiting, p.Exited = Closed, c.exiting, c.exited
		if clean := analyze(h).exitedCleanly(p); clean != c.clean {
			t.Errorf("%s: it had the time to clean up: %v, want %v", name, clean, c.clean)
		}
	}
}

func TestUnconfirmedResultMayBeRecordedAfterAnOutage(t *testing.T) {
	cases := map[string]struct {
		needsClock bool
		err        error
		want       Moment
	}{
		"unconfirmed":          {true, pawl.ErrUnknown, 12*time.Second + recoveryTime},
		"confirmed":            {true, nil, 2 * time.Second},
		"a server with expiry": {false, pawl.ErrUnknown, 2 * time.Second},
	}
	for name, c := range cases {
		step := Step{Do: "once", Locks: []Lock{{Kind: Once, Name: "ON"}}, Work: second}
		a := analyze(recordWith(t, Traits{ExpiryNeedsClock: c.needsClock}, step))
		a.Calls[0].Err = c.err
		a.outages = spans{{0, 2 * time.Second}, {11 * time.Second, 12 * time.Second}, {time.Minute, time.Hour}}
		if got := a.releasedBy(a.Leases[0]); got != c.want {
			t.Errorf("%s: released by %v, want %v", name, got, c.want)
		}
	}
}

func TestTakeoverOfAOnceMayBeDelayedAfterAnOutage(t *testing.T) {
	cases := map[string]struct {
		do     string
		kind   Kind
		outage span
		wait   Duration
		want   bool
	}{
		"the waiter has seen it":  {"once", Once, span{35 * time.Second, 36 * time.Second}, 0, true},
		"it is forgotten":         {"once", Once, span{25 * time.Second, 26 * time.Second}, 0, false},
		"it follows the run":      {"once", Once, span{61 * time.Second, 62 * time.Second}, 0, false},
		"the waiter has given up": {"once", Once, span{35 * time.Second, 36 * time.Second}, 30 * second, false},
		"a mutex":                 {"lock", Exclusive, span{35 * time.Second, 36 * time.Second}, 0, false},
	}
	for name, c := range cases {
		locks := []Lock{{Kind: c.kind, Name: "ON"}}
		holder := Step{Do: c.do, Locks: locks, Work: 60 * second, Fails: true}
		a := analyze(record(t, holder, Step{Do: c.do, Locks: locks, At: 20 * second, Timeout: c.wait}))
		a.outages = spans{c.outage}
		if got := a.mayDelayTakeover(a.Leases[0]); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		a.Calls[1].Began = c.outage.to
		if a.mayDelayTakeover(a.Leases[0]) {
			t.Errorf("%s: a caller that came after the outage has an excuse", name)
		}
	}
}

func TestOthersMayRunBeforeALostRunIsRecorded(t *testing.T) {
	locks := []Lock{{Kind: Once, Name: "ON"}}
	lost := Step{Do: "once", Locks: locks, MaxHold: 30 * millisecond, Work: 8 * second, IgnoresLoss: true}
	meanwhile, later := Step{Do: "once", Locks: locks}, Step{Do: "once", Locks: locks, At: 8*second + 100*millisecond}

	cases := map[string]struct {
		change   func(lost, reader *Call, other *Lease)
		rejected bool
	}{
		"during the lost run":               {func(_, _ *Call, _ *Lease) {}, false},
		"before a late record":              {func(c, _ *Call, l *Lease) { l.Granted = c.Ended + time.Microsecond }, false},
		"after a caller has got the result": {func(_, r *Call, l *Lease) { l.Granted = r.Ended + time.Millisecond }, true},
		"it was not lost":                   {func(c, _ *Call, _ *Lease) { c.Err = nil }, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := record(t, lost, meanwhile, later)
			c.change(h.Calls[0], h.Calls[2], h.Leases[1])
			expect(t, h, "once", c.rejected)
		})
	}
}

func TestSeveralTooShortTTLsMayCostAnotherLease(t *testing.T) {
	locks := []Lock{{Kind: Read, Name: mutexName}}
	long := Step{Do: "lock", Locks: locks, TTL: 3 * second, Work: 5 * second}
	short := Step{Do: "lock", Locks: locks, Work: second}
	later := short
	later.At = 2 * second
	cases := map[string]struct {
		safeTTL  time.Duration
		third    Step
		rejected bool
	}{
		"three at a time":      {2 * time.Second, short, false},
		"two at a time":        {2 * time.Second, later, true},
		"they are long enough": {time.Second, short, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := recordWith(t, Traits{SafeTTL: c.safeTTL}, long, short, short, c.third)
			h.Leases[0].Lost = pawl.Expired
			expect(t, h, "false-loss", c.rejected)
		})
	}
}

func TestShortWaitMayEndInAPauseForRenewals(t *testing.T) {
	locks := []Lock{{Kind: Read, Name: mutexName}}
	for _, afterPause := range []bool{false, true} {
		h := recordWith(t, Traits{Contention: time.Millisecond, Poll: time.Second},
			Step{Do: "lock", Locks: locks, Work: 5 * second}, Step{Do: "lock", Locks: locks, At: second})
		h.Program.Latency = millisecond
		hurried := h.Calls[1]
		hurried.Process = h.Calls[0].Process
		hurried.Err = errors.Join(pawl.ErrHeld, context.DeadlineExceeded)
		hurried.Leases, h.Leases = nil, h.Leases[:1]
		hurried.Ended = hurried.Began + analyze(h).roundTrips(7)
		if afterPause {
			hurried.Ended = hurried.Began + analyze(h).roundTrips(9)
		}
		expect(t, h, "false-busy", afterPause)
	}
}

func TestWaitingCountsExcusedTime(t *testing.T) {
	h := record(t, Step{Do: "lock", Locks: []Lock{{Kind: Exclusive, Name: mutexName}}, Work: 4 * second, MoreCallers: 1})
	h.Disturbances = []*Disturbance{{Effect: Unreachable, From: 3 * time.Second, To: 4 * time.Second}}
	waited, excused := Waiting(h)
	if waited.Round(time.Second) != 4*time.Second || excused.Round(time.Second) != time.Second {
		t.Errorf("%v of %v are excused, want 1s of 4s", excused, waited)
	}
}

func TestOnlyAnotherClientMayBeRefusedAfterAnAsyncUnlock(t *testing.T) {
	locks := []Lock{{Kind: Fair, Name: mutexName}}
	cases := map[string]struct {
		change   func(first, next *Call)
		rejected bool
	}{
		"the same client":         {func(first, next *Call) { next.Process = first.Process }, true},
		"another client":          {func(_, _ *Call) {}, false},
		"before Unlock has ended": {func(first, next *Call) { next.Process, first.Ended = first.Process, next.Ended }, false},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := record(t, Step{Do: "lock", Locks: locks, AsyncUnlock: true}, Step{Do: "lock", Locks: locks, Try: true})
			h.Program.Latency = 5 * millisecond
			h.Calls[1].Err = pawl.ErrHeld
			c.change(h.Calls[0], h.Calls[1])
			expect(t, h, "own-release", c.rejected)
		})
	}
}

func TestAsyncUnlockMayWaitOnlyWhereItDoesNotApply(t *testing.T) {
	cases := map[string]struct {
		change   func(*Lease)
		rejected bool
	}{
		"an ordinary lease": {func(*Lease) {}, true},
		"a minimum hold":    {func(l *Lease) { l.Call.Step.MinHold = second }, false},
		"a leader":          {func(l *Lease) { l.Kind = Leader }, false},
		"a loss":            {func(l *Lease) { l.UnlockErr = pawl.ErrLost }, false},
		"a nested lease":    {func(l *Lease) { l.Root = &Lease{Call: l.Call} }, false},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := record(t, Step{Do: "lock", Locks: []Lock{{Kind: Exclusive, Name: mutexName}}, AsyncUnlock: true})
			h.Leases[0].Unlocked += 10 * time.Millisecond
			c.change(h.Leases[0])
			expect(t, h, "time-limit", c.rejected)
		})
	}
}
