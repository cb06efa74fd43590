package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
)

// Moment is a time since the start of a run. No two events have the same one: events at the same instant are a
// nanosecond apart. Zero means never.
type Moment = time.Duration

// History is what the callers of a program saw, and what was done to them.
type History struct {
	Program *Program
	Traits  Traits
	Start   time.Time

	Processes    []*Process
	Calls        []*Call
	Leases       []*Lease // in the order of their grants
	Runs         []*Run
	Disturbances []*Disturbance
	Leftovers    []string // what was still in use after everything should have expired

	// Aborted is set if the run was ended early. The rest of the history is then incomplete.
	Aborted *Violation
}

// roundTrips returns the longest time that n requests and responses take without a fault.
func (h *History) roundTrips(n int) time.Duration {
	return time.Duration(n) * 3 * h.Program.Latency.Std()
}

// Call is one call of an operation.
type Call struct {
	ID       int
	Step     *Step
	Process  *Process
	Outer    []*Lease // the leases that its context carries, the outermost first
	Attaches *Lease   // if it is the Attach of a detached lease

	Began     Moment
	Answered  Moment // it got its first lease, or its result
	Cancelled Moment // its context ended before it did
	Deleting  Moment // it has called DeleteResult
	Ended     Moment // after its work and its Unlock

	Err           error
	Deadline      bool // its context ended at a deadline
	Leases        []*Lease
	Result        int       // of a Once or a deletion: the ID of the call that ran. Of Inspect: the number of holders
	Terms         []int64   // that Observe yielded
	ForceReleased string    // the ID of the hold
	Job           *pawl.Job `json:",omitzero"` // the history that it has read
}

func (c *Call) String() string { return fmt.Sprintf("%v#%d", c.Process, c.ID) }

// tries reports whether the call does not wait for another holder.
func (c *Call) tries() bool {
	switch c.Step.Do {
	case "lock", "all", "striped":
		return c.Step.Try && c.Step.Locks[0].Kind != Leader && c.Attaches == nil
	}
	return c.Step.Do == "turn"
}

// byRunTick reports whether the call is Schedule.RunTick.
func (c *Call) byRunTick() bool { return c.Step.RunTick && c.Step.Callback }

// Lease is a lease as its holder saw it.
type Lease struct {
	Lock
	Call  *Call
	Root  *Lease // the outermost lease that it re-entered, or itself
	Hold  string // the ID of its hold
	Token int64

	Requested Moment // its hold was requested from the driver; 0: unknown

	Granted Moment
	Done    Moment // its work ended

	// Each of these is the last moment at which a property was seen. It has held since Granted.
	Valid     Moment // Err was nil
	Live      Moment // its context had not ended
	Protected Moment // its work went on, before its deadline

	Invalid Moment // the first moment at which Err was seen not to be nil
	Overdue bool   // Err was seen to be nil after its deadline

	Finished bool          // its work ran to the end
	Lost     pawl.Reason   // when its work ended
	TimeLeft time.Duration // until its deadline, when its work ended
	Detached bool

	// These are set only if the caller, and not a method such as Do, called Unlock.
	Unlocking, Unlocked Moment
	UnlockErr           error
	UnlockedTwice       bool // a second Unlock has returned nil

	handle *pawl.Lease
	ctx    context.Context
}

func (l *Lease) String() string { return fmt.Sprintf("%v(%v, token %d)", l.Call, l.Lock, l.Token) }

// reentered reports whether l is nested in outer and uses its hold.
func (l *Lease) reentered(outer *Lease) bool {
	if slices.Contains(l.Call.Outer, outer) {
		return l.Hold == outer.Hold && l.Token == outer.Token
	}
	return false
}

// Run is one run of the scheduled job.
type Run struct {
	Due        Moment // its tick
	Rerun      int    // the number in the name of its Once, if it is a rerun or a retry
	Job        *Lease
	Counts     bool // it ended in a way that makes the tick count as run
	Recordable bool // its claim on the tick had enough time left to record that
	Succeeded  bool // its function returned nil
	Panicked   bool
}

// Effect is what a disturbance can do to callers, and so what it excuses.
type Effect string

// The effects.
const (
	Unreachable   Effect = "unreachable"    // a request or notification fails, is late, or is repeated
	Restarted     Effect = "restarted"      // a server restarts with its data
	MemberEmptied Effect = "member emptied" // a server of a quorum restarts without its data
	DataLost      Effect = "data lost"      // holds, results and token counters may be gone
	ForceReleased Effect = "force-released" // a hold may be gone
	Denied        Effect = "denied"         // requests lack a privilege; it comes with Unreachable
	ClockStepped  Effect = "clock stepped"  // holds and results may expire early or late
)

// Disturbance is the effect of a fault.
type Disturbance struct {
	Effect  Effect
	Name    string        // the one lock that it affects; "": all
	Process *Process      // the one process that it affects; nil: all
	Server  int           // the server at which it happens
	Amount  time.Duration // the size of a clock step; otherwise how long it lasts at least

	From, To Moment // set by the Runner
}
