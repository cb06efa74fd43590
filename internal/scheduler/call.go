package scheduler

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/client/slots"
	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file has the state that Run, RunTick and Try have in common, and the checks of their arguments.

// Schedule describes a job.
type Schedule struct {
	Name       string
	Rules      due.Rules // with the plan as the user has given it
	Grace      time.Duration
	OptionsErr error // why the options are invalid. Try ignores it, so Rules must be usable even then
}

// call is one call of Run, RunTick or Try. The node, the tickCall and the Turns of that call share it. Its fields do
// not change once the call has begun.
type call struct {
	client *Client
	name   string
	plan   plan.Plan // in no particular zone; rules.Plan is in that of the call
	rules  due.Rules
	grace  time.Duration

	slot     *slots.Slot // bounds the requests of all jobs of the client: see package slots
	store    jobStore
	recorder *recorder
	failures *retry.Loop // logs the failures of Run, and decides which of them end it; nil in the other calls
}

// newCall returns the state for one call in the given zone.
func (c *Client) newCall(s Schedule, zone *time.Location, origin plan.Origin) *call {
	rules := s.Rules
	rules.Plan = plan.In(s.Rules.Plan, zone)
	slot := c.Slots.NewSlot(plan.ShortestGap(rules.Plan, time.Now(), 3))
	store := jobStore{client: c, name: s.Name, slot: slot}
	return &call{client: c, name: s.Name, plan: s.Rules.Plan, rules: rules, grace: s.Grace, slot: slot, store: store,
		recorder: &recorder{store: store, rules: rules, origin: origin}}
}

// resolve checks the arguments of Run or RunTick, and returns s with its plan resolved.
func (c *Client) resolve(s Schedule, fn func(context.Context) error) (Schedule, error) {
	if err := c.checkName(s.Name); err != nil {
		return s, err
	}
	resolved, err := plan.Resolve(s.Rules.Plan, time.Now())
	if err := cmp.Or(err, s.OptionsErr); err != nil {
		return s, lockerr.Invalid("schedule %q: %v", s.Name, err)
	}
	if fn == nil {
		return s, lockerr.Invalid("schedule %q: the function is nil", s.Name)
	}
	s.Rules.Plan = resolved
	return s, nil
}

func (c *Client) checkName(name string) error { return cmp.Or(checkJobName(name), c.Locks.Check(name)) }

func checkJobName(name string) error {
	if len(name) > jobname.MaxLength {
		return lockerr.Invalid("a job name of %d bytes: at most %d", len(name), jobname.MaxLength)
	}
	return nil
}

func (c *call) jobMutex() Lock { return Lock{Name: c.name, Kind: JobMutex, Failures: c.failures} }

func (c *call) once(name string) Lock { return Lock{Name: name, Kind: Once, Failures: c.failures} }

// step runs f with the slot, for a caller of Try or RunTick.
func (c *call) step(ctx context.Context, f func() error) error {
	return c.slot.Do(ctx, slots.Call, func() error {
		if err := c.checkWaitForSlot(ctx); err != nil {
			return err
		}
		return f()
	})
}

// checkWaitForSlot fails as an acquisition does if the call has just waited for its slot until ctx ended.
func (c *call) checkWaitForSlot(ctx context.Context) error {
	if c.slot.Waited() && ctx.Err() != nil {
		return c.store.readError(ctx, errors.New("the requests of the client's other jobs have taken all the time"))
	}
	return nil
}
