// Package differential sends random operations to the drivers of a backend, one at a time, and compares each response
// with that of a model, package state. It does not use package testing, so that a program can run it too.
//
// [Generate] makes a [Program] from a seed. [Backend.Check] runs it and returns the first [Difference], which
// [Backend.Shrink] reduces to a few steps. To add an operation, add an entry to the table in operations.go.
//
// Nothing here depends on how long a step takes: no hold is meant to expire, and the model has no queue, since a
// position lasts for a short time only. While others wait, a backend may therefore refuse what the model grants, but
// never the reverse. The order of waiters, expiry, notifications and faults are left to the rules of drivertest.
package differential

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Backend is what programs run on. Each run uses a new name and releases its holds. Only a minimum hold or a result
// stays, for the TTL.
type Backend struct {
	Drivers [2]driver.Driver // like those of two processes; they stay the caller's
	Prefix  string           // of the names
	TTL     time.Duration    // of every hold; far longer than a program takes
}

// Difference is a response that the model does not allow.
type Difference struct {
	Problem   string
	Violation bool     // it breaks exclusion or the order of tokens, or data was lost
	Expired   bool     // the run took so long that a hold may have expired, which the model does not know
	Program   Program  // up to the step that shows it
	Log       []string // the requests and their responses

	// If the outcomes of a driver's method and of the model differ, these are the method and the outcomes.
	Method    string
	Got, Want error
}

// TokenOrder is the Problem of a fencing token that does not rise.
const TokenOrder = "a fencing token is not larger than those of an earlier conflicting hold"

// String describes the difference and what led to it, in several lines.
func (d *Difference) String() string {
	return fmt.Sprintf("%s, after:\n\t\t%s", d.Problem, strings.Join(d.Log, "\n\t\t"))
}

const (
	maxRuns    = 5
	retryPause = 10 * time.Millisecond // between the steps of the second run; it doubles with each further one
)

// Check runs p and returns the first difference, or nil. A violation counts at once. Any other difference must show in
// several runs, with pauses between the steps, because a timeout or a quorum's slow member can cause it too. Check
// returns an error only if ctx ends or p is invalid.
func (b Backend) Check(ctx context.Context, p Program) (*Difference, error) {
	if err := p.check(); err != nil {
		return nil, err
	}
	d := b.run(ctx, p, 0)
	for i := 1; i < maxRuns && d != nil && !d.Violation && ctx.Err() == nil; i++ {
		d = b.run(ctx, p, retryPause<<(i-1))
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return d, nil
}

// Shrink returns the same problem with as few steps as it finds before ctx ends.
func (b Backend) Shrink(ctx context.Context, d *Difference) *Difference {
	for {
		shorter := b.dropSteps(ctx, d)
		if shorter == d {
			return d
		}
		d = shorter
	}
}

// dropSteps tries the program without each step in turn, and keeps it so if the problem remains.
func (b Backend) dropSteps(ctx context.Context, d *Difference) *Difference {
	for i := len(d.Program) - 2; i >= 0; i = min(i-1, len(d.Program)-2) {
		shorter := b.run(ctx, slices.Concat(d.Program[:i], d.Program[i+1:]), 0)
		if ctx.Err() != nil {
			break
		}
		if shorter != nil && shorter.Problem == d.Problem {
			d = shorter
		}
	}
	return d
}

// run runs p once, with a pause after each step.
func (b Backend) run(ctx context.Context, p Program, pause time.Duration) *Difference {
	r := newRun(b)
	defer r.cleanUp(ctx)
	for i, s := range p {
		limited, cancel := context.WithTimeout(ctx, b.TTL)
		d := operationOf(s.Op).run(limited, r, s)
		cancel()
		if d != nil {
			d.Program = p[:i+1]
			d.Log = r.log
			d.Expired = !r.nothingExpired()
			d.Violation = d.Violation && !d.Expired
			return d
		}
		if pause > 0 {
			task.Sleep(ctx, pause)
		}
	}
	return nil
}

func differs(format string, args ...any) *Difference {
	return &Difference{Problem: fmt.Sprintf(format, args...)}
}

func violates(format string, args ...any) *Difference {
	return &Difference{Problem: fmt.Sprintf(format, args...), Violation: true}
}
