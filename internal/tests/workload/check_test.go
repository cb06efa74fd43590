package workload

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// memory is an environment without faults.
type memory struct{ backend *memlock.Driver }

func (m memory) Open(*Process) driver.Driver { return m.backend.Share() }
func (m memory) Inject(*Fault)               {}

// record returns the history of steps, which begin 10 ms apart in processes of their own.
func record(t *testing.T, steps ...Step) *History {
	return recordWith(t, Traits{Slack: time.Millisecond}, steps...)
}

// recordWith is record for a backend that claims to have traits.
func recordWith(t *testing.T, traits Traits, steps ...Step) (h *History) {
	p := &Program{Processes: len(steps), Servers: 1, Period: second, Hooks: true}
	for i, s := range steps {
		s.Process = i
		s.At += Duration(i) * 10 * millisecond
		p.Steps = append(p.Steps, &s)
	}
	synctest.Test(t, func(*testing.T) {
		r := NewRunner(p, traits, memory{memlock.New()}, nil)
		r.Run()
		h = r.Close()
	})
	return h
}

// Each check accepts a true history, and rejects it after one change.
func TestChecksRejectFalsifiedHistories(t *testing.T) {
	on := func(do string, l Lock) Step { return Step{Do: do, Locks: []Lock{l}, Work: second} }
	mutex := on("lock", Lock{Kind: Exclusive, Name: mutexName})
	fair := on("lock", Lock{Kind: Fair, Name: mutexName})
	reader := on("lock", Lock{Kind: Read, Name: mutexName})
	permit := on("lock", Lock{Kind: Permits, Name: semaphoreName, Weight: 1, Limit: 1})
	once := on("once", Lock{Kind: Once, Name: mutexName})
	schedule := Step{Do: "schedule", Locks: []Lock{jobMutex}, Timeout: 5 * second}
	longJob := schedule
	longJob.Work = 10 * second
	job := Step{Do: "job", Locks: []Lock{jobMutex}, At: 2500 * millisecond}
	failing := Step{Do: "schedule", Locks: job.Locks, Timeout: 40 * second, Fails: true}
	pause := Step{Do: "pause-job", Locks: job.Locks, At: job.At}
	rerun := Step{Do: "rerun-job", Locks: job.Locks, At: 500 * millisecond}
	call := Step{Do: "turn", Locks: job.Locks, Callback: true, RunTick: true}
	deletion := Step{Do: "delete-result", Locks: once.Locks, At: 1500 * millisecond}
	nesting := mutex
	nesting.Nested = []*Step{&mutex}
	repeated := mutex
	repeated.MoreRounds = 2 * maxTurns
	lateFair, lateOnce := fair, once
	lateFair.At = 500 * millisecond
	lateOnce.At = 3 * second
	lateTry := mutex
	lateTry.Try, lateTry.At = true, second

	cases := map[string]struct {
		steps   []Step
		falsify func(*History)
	}{
		"exclusion":      {[]Step{mutex, mutex}, func(h *History) { h.Leases[0].Live = h.Leases[1].Valid }},
		"permits":        {[]Step{permit, permit}, func(h *History) { h.Leases[0].Valid = h.Leases[1].Valid }},
		"silent-overlap": {[]Step{mutex, mutex}, func(h *History) { h.Leases[0].Done = h.Leases[1].Done }},
		"token-order":    {[]Step{mutex, mutex}, func(h *History) { h.Leases[1].Token = h.Leases[0].Token }},
		"once":           {[]Step{once, lateOnce}, func(h *History) { h.Calls[0].Step.Window = 10 * second }},
		"deletion":       {[]Step{once, deletion, lateOnce}, func(h *History) { h.Calls[2].Result = h.Calls[1].Result }},
		"tick-twice":     {[]Step{schedule}, func(h *History) { h.Runs[1].Due = h.Runs[0].Due }},
		"attempts": {[]Step{schedule}, func(h *History) {
			for _, r := range h.Runs {
				r.Due = h.Runs[0].Due
				r.Counts = false
				r.Job.Lost = pawl.Expired
			}
		}},
		"rerun":        {[]Step{failing}, func(h *History) { h.Runs[1].Due, h.Runs[1].Rerun = h.Runs[0].Due, 2 }},
		"rerun-missed": {[]Step{failing, rerun}, func(h *History) { h.Runs, h.Program.Period = h.Runs[:1], 60*second }},
		"pause":        {[]Step{schedule, pause}, func(h *History) { h.Runs[2].Due += time.Second }},
		"superseded":   {[]Step{call}, func(h *History) { h.Runs[0].Job.Granted += 5 * time.Second }},
		"false-skip": {[]Step{call}, func(h *History) {
			h.Calls[0].Err = &pawl.TickError{Reason: "skipped", Run: &pawl.JobRun{Error: "the next tick became due"}}
		}},
		"grace":       {[]Step{longJob}, func(h *History) { h.Program.Grace = second }},
		"job-history": {[]Step{schedule, job}, func(h *History) { h.Calls[1].Job.Last.Outcome = "panicked" }},
		"min-hold":    {[]Step{mutex, mutex}, func(h *History) { h.Calls[0].Step.MinHold = 2 * second }},
		"max-hold":    {[]Step{mutex}, func(h *History) { h.Calls[0].Step.MaxHold = millisecond }},
		"force-release": {[]Step{mutex, on("inspect", mutex.Locks[0])},
			func(h *History) { h.Calls[1].ForceReleased = h.Leases[0].Hold }},
		"close": {[]Step{mutex}, func(h *History) {
			h.Leases[0].Lost = pawl.TooLong
			h.Processes[0].Exit = Closed
			h.Processes[0].Exited = h.Leases[0].Granted
		}},
		"lease-state": {[]Step{mutex}, func(h *History) { h.Leases[0].Invalid = h.Leases[0].Granted }},
		"false-loss":  {[]Step{mutex}, func(h *History) { h.Leases[0].Lost = pawl.Expired }},
		"error-class": {[]Step{mutex}, func(h *History) { h.Calls[0].Err = errors.New("strange") }},
		"false-busy":  {[]Step{mutex}, func(h *History) { h.Calls[0].Err = pawl.ErrHeld }},
		"own-release": {[]Step{mutex, lateTry}, func(h *History) {
			h.Calls[1].Process = h.Calls[0].Process
			h.Calls[1].Err = pawl.ErrHeld
		}},
		"striped": {[]Step{{Do: "striped", Locks: segments, Pick: inNoSegment}},
			func(h *History) { h.Calls[0].Leases = h.Calls[0].Leases[:1] }},
		"inspect":     {[]Step{mutex, on("inspect", mutex.Locks[0])}, func(h *History) { h.Calls[1].Result = 0 }},
		"time-limit":  {[]Step{mutex}, func(h *History) { h.Leases[0].Unlocked += 4 * time.Second }},
		"idle":        {[]Step{mutex, mutex}, func(h *History) { h.Leases[0].Done = h.Leases[0].Granted }},
		"idle-shared": {[]Step{reader, reader}, func(h *History) { h.Calls[1].Answered = h.Calls[1].Ended }},
		"re-entry": {[]Step{nesting}, func(h *History) {
			h.Leases[1].Granted = h.Leases[1].Done
			h.Calls[1].Answered = h.Leases[1].Done
		}},
		"fairness": {[]Step{fair, fair, lateFair},
			func(h *History) { h.Calls[1].Began = h.Calls[2].Began + 400*time.Millisecond }},
		"starvation": {[]Step{repeated, mutex}, func(h *History) {
			h.Leases = slices.Delete(h.Leases, 1, 2)
			h.Calls[1].Ended = h.Leases[len(h.Leases)-1].Done
		}},
		"tick-missed": {[]Step{schedule}, func(h *History) { h.Runs = h.Runs[:1] }},
		"events":      {[]Step{mutex}, func(h *History) { h.Processes[0].OpenEvents++ }},
		"leftover":    {[]Step{mutex}, func(h *History) { h.Leftovers = []string{"M1 is held"} }},
	}
	for _, check := range checks {
		t.Run(check.name, func(t *testing.T) {
			c, ok := cases[check.name]
			if !ok {
				t.Fatal("the check has no case")
			}
			h := record(t, c.steps...)
			if found := Check(h); len(found) > 0 {
				t.Fatalf("VIOLATION: %v", found)
			}
			c.falsify(h)
			found := Check(h)
			if !slices.ContainsFunc(found, func(v Violation) bool { return v.Check == check.name }) {
				t.Errorf("the check has found nothing; the others: %v", found)
			}
		})
	}
}
