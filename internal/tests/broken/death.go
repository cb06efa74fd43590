package broken

import (
	"context"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
)

// unnoticed leaves the holds, or the queued waiters, of killed processes to their TTL.
func unnoticed(holds bool) func() hooks {
	return func() hooks {
		return hooks{dead: func(p *place) bool { return p.granted != holds }}
	}
}

var deathMutants = []Mutant{
	{Rule: "death/a killed holder's name is free at once", Fault: "waits for the TTL of the dead",
		hooks: unnoticed(true)},
	{Rule: "death/a killed waiter is passed over", Fault: "keeps the place of a dead process in the queue",
		hooks: unnoticed(false)},
	{
		Rule: "death/every waiter for permits is told", Fault: "has a waiter watch one holder only",
		hooks: func() hooks {
			var deaths atomic.Int32
			return hooks{dead: func(*place) bool { return deaths.Add(1) == 1 }}
		},
	},
	{
		Rule: "death/a detached hold outlives its process", Fault: "forgets to note that a hold was detached",
		hooks: func() hooks {
			return hooks{detach: func(*proxy, context.Context, driver.Hold) error { return nil }}
		},
	},
}
