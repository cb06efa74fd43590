package workload

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// runParts runs each slot of p as a part, and returns the journals.
func runParts(t *testing.T, p *Program) (start time.Time, journals []bytes.Buffer) {
	journals = make([]bytes.Buffer, p.Processes)
	synctest.Test(t, func(t *testing.T) {
		start = time.Now()
		backend := memory{memlock.New()}
		var parts sync.WaitGroup
		for slot := range p.Processes {
			part := Part{Name: "test", ID: slot + 1, Slot: slot, Start: start, Journal: &journals[slot], Open: backend.Open}
			parts.Go(func() { part.Run(t.Context(), context.Background(), p) })
		}
		parts.Wait()
	})
	return start, journals
}

func mergeParts(t *testing.T, p *Program, start time.Time, killed map[int]Moment, texts ...[]byte) *History {
	all := Journals{}
	for _, text := range texts {
		if err := all.Add(text); err != nil {
			t.Fatal(err)
		}
	}
	h, err := all.Merge("test", p, start, killed)
	if err != nil {
		t.Fatal(err)
	}
	h.Traits = Traits{RealTime: true, Slack: time.Millisecond}
	return h
}

func TestMergedPartsAreOneHistory(t *testing.T) {
	mutex, once := []Lock{{Kind: Exclusive, Name: mutexName}}, []Lock{{Kind: Once, Name: "ON"}}
	p := &Program{Processes: 2, Servers: 1, Period: second, Steps: []*Step{
		{Do: "lock", At: millisecond, Locks: mutex, Work: second, Nested: []*Step{{Do: "lock", Locks: mutex}}},
		{Do: "lock", At: 2 * millisecond, Process: 1, Locks: mutex, Try: true},
		{Do: "once", At: 3 * millisecond, Process: 1, Locks: once},
		{Do: "once", At: 4 * millisecond, Locks: once},
		{Do: "lock", At: 2 * second, Process: 1, Locks: mutex, MaxHold: 100 * millisecond, Work: second},
		{Do: "schedule", At: 3500 * millisecond, Locks: []Lock{jobMutex}, Timeout: second},
	}}
	start, journals := runParts(t, p)
	h := mergeParts(t, p, start, nil, journals[0].Bytes(), journals[1].Bytes())
	if found := Check(h); len(found) > 0 {
		t.Fatalf("VIOLATION: %v", found)
	}
	call := func(s *Step) *Call {
		return h.Calls[slices.IndexFunc(h.Calls, func(c *Call) bool { return c.Step == s })]
	}
	outer, nested := call(p.Steps[0]).Leases[0], call(p.Steps[0].Nested[0]).Leases[0]
	if nested.Root != outer || outer.Live < 900*time.Millisecond {
		t.Errorf("the root of %v is %v; the context of %v was live until %v", nested, nested.Root, outer, outer.Live)
	}
	if err := call(p.Steps[1]).Err; !errors.Is(err, pawl.ErrHeld) || errors.Is(err, pawl.ErrUnavailable) {
		t.Errorf("%sTryLock: %v, want only ErrHeld", testkit.ViolationIf(err == nil), err)
	}
	if got, want := call(p.Steps[3]).Result, call(p.Steps[2]).ID; got != want {
		t.Errorf("VIOLATION: the second Once has the result %d, want %d", got, want)
	}
	if err := call(p.Steps[4]).Leases[0].UnlockErr; reasonOf(err) != pawl.TooLong {
		t.Errorf("Unlock after MaxHold: %v", err)
	}
	if len(h.Runs) == 0 || h.Runs[len(h.Runs)-1].Due != 4*time.Second {
		t.Errorf("the tick at 4 s is not the last of %d runs", len(h.Runs))
	}
}

// A process can be killed after any byte of its journal.
func TestEveryPrefixOfAJournalIsAHistory(t *testing.T) {
	mutex := []Lock{{Kind: Exclusive, Name: mutexName}}
	p := &Program{Processes: 1, Servers: 1, Period: second, Steps: []*Step{
		{Do: "lock", At: millisecond, Locks: mutex, Work: 50 * millisecond, Nested: []*Step{{Do: "lock", Locks: mutex}}},
		{Do: "close", At: 100 * millisecond},
		{Do: "once", At: 200 * millisecond, Locks: []Lock{{Kind: Once, Name: "ON"}}},
	}}
	start, journals := runParts(t, p)
	text := journals[0].Bytes()
	for n := 0; n < len(text); n += 97 {
		h := mergeParts(t, p, start, map[int]Moment{1: 300 * time.Millisecond}, text[:n])
		if found := Check(h); len(found) > 0 {
			t.Fatalf("after %d bytes: %v", n, found)
		}
	}
}
