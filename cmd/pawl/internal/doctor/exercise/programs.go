package exercise

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/differential"
)

// acquireStep returns a step that requests a lock of the kind, or some permits.
func acquireStep(client int, kind driver.Kind, permits int) differential.Step {
	s := differential.Step{Op: "acquire", Driver: client, Kind: kind}
	if kind == driver.Permits {
		s.Permits = permits
		s.Limit = semaphoreLimit
	}
	return s
}

// releaseStep returns a step that releases the latest hold, if there is one.
func releaseStep(client int) differential.Step {
	return differential.Step{Op: "release", Driver: client}
}

// tryContention lets two clients request a held lock. The model knows which of the requests fit.
func tryContention(ctx context.Context, a *attempt) error {
	rival := rivalKind(a.kind)
	return a.runProgram(ctx, suspicion, differential.Program{
		acquireStep(0, a.kind, 1), acquireStep(1, a.kind, 1), acquireStep(1, rival, 1), acquireStep(0, rival, 1),
		releaseStep(1), acquireStep(1, rival, semaphoreLimit), releaseStep(0),
		acquireStep(1, rival, semaphoreLimit), acquireStep(0, a.kind, 1), releaseStep(1),
	})
}

// tryTokens passes a lock between two clients.
func tryTokens(ctx context.Context, a *attempt) error {
	kinds := []driver.Kind{a.kind, rivalKind(a.kind)}
	if a.kind == driver.Permits {
		return trySemaphoreTokens(ctx, a)
	}
	var p differential.Program
	for i, client := range []int{0, 1, 1, 0} {
		p = append(p, acquireStep(client, kinds[i%2], 1), releaseStep(client))
	}
	return a.runProgram(ctx, suspicion, p)
}

// trySemaphoreTokens compares holds of all permits. The model does not order the tokens of a semaphore.
func trySemaphoreTokens(ctx context.Context, a *attempt) error {
	name := a.newName()
	var last int64
	for _, client := range []int{0, 1, 1, 0} {
		holder, err := a.acquire(ctx, a.request(client, name, a.long))
		if err != nil {
			return err
		}
		if last != 0 && holder.Token <= last {
			return violation(differential.TokenOrder)
		}
		last = holder.Token
		if err := holder.release(ctx, driver.End{}); err != nil {
			return err
		}
	}
	return nil
}

// tryRandomPrograms runs a program of the differential test. Its seed is fixed, so that a report can be reproduced.
func tryRandomPrograms(ctx context.Context, a *attempt) error {
	// A layout that is shared with another library may not notice that a name is in use as another family.
	family := slices.DeleteFunc(slices.Clone(allKinds), func(k driver.Kind) bool {
		return k.Family() != a.kind.Family() || !slices.Contains(a.kinds, k)
	})
	p := differential.Generate(uint64(a.kind), family)
	for i := range p {
		p[i].Keep = false // Nothing could remove a minimum hold or a result.
	}
	return a.runProgram(ctx, flaw, p)
}

// runProgram compares the responses to p with the model's. A difference that is no violation is passed to doubt.
func (a *attempt) runProgram(ctx context.Context, doubt func(string) error, p differential.Program) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	a.onError = cancel // judge decides about retries
	b := differential.Backend{Drivers: [2]driver.Driver{a.client(0), a.client(1)}, Prefix: a.prefix, TTL: a.long}
	d, err := b.Check(ctx, p)
	if d == nil {
		return err
	}
	a.log = append(d.Log, d.Problem, "program: "+d.Program.String())
	switch {
	case d.Violation:
		return violation(symptom(d))
	case d.Expired:
		return errTooSlow
	}
	return doubt(symptom(d))
}

// symptom describes d in the user's terms.
func symptom(d *differential.Difference) string {
	var text string
	switch {
	case d.Method == "Try" && d.Got == nil && errors.Is(d.Want, driver.ErrHeld):
		text = twoHolders
	case d.Method == "Try" && d.Want == nil && errors.Is(d.Got, driver.ErrHeld):
		text = freeLockRefused
	case d.Method == "Try" && d.Want == nil:
		text = freeLockRefused + ": " + brief(d.Got)
	case d.Method != "" && d.Want == nil && errors.Is(d.Got, driver.ErrNotHeld):
		text = holdLost
	case d.Method != "" && d.Got == nil && errors.Is(d.Want, driver.ErrNotHeld):
		text = "a lock that had been released was treated as still held"
	}
	return cmp.Or(text, d.Problem)
}
