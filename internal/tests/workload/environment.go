package workload

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Target says what the programs for one backend may use.
type Target struct {
	Backend string
	Kinds   []Kind
	Servers []int    // the possible numbers of servers
	Options []string // settings of the backend, which only the environment understands
	Faults  []FaultKind
}

// FaultKind describes a fault to the generator.
type FaultKind struct {
	Name    string
	Lasting bool // it is a condition that lasts for Fault.For, and not a single event
}

// Environment is a backend, and the faults that it can suffer.
type Environment interface {
	// Open returns the driver of a new process. The environment calls p.NoteRequest for each request of that driver.
	Open(p *Process) driver.Driver

	// Inject applies f and returns when it is over. It reports the effects to [Runner.Disturb] or [Runner.Crash].
	Inject(f *Fault)
}

// Traits are the documented limits of a backend, for which the checks make allowance.
type Traits struct {
	// RealTime says that any goroutine or server may be delayed, also between a result and its record.
	RealTime bool
	// Quorum says that the backend needs only a majority of its servers.
	Quorum bool
	// NoTokens says that all fencing tokens are 0.
	NoTokens bool
	// CountedTokens says that tokens do not follow a clock, so that they begin anew after a loss of data.
	CountedTokens bool
	// TokensNeedClock says that tokens can fall after a clock step, even without a loss of data.
	TokensNeedClock bool
	// ExpiryNeedsClock says that after a clock step, a hold may expire only for a caller that waits a whole TTL.
	ExpiryNeedsClock bool
	// SeparateJobs says that an election or a Once does not exclude a lock of the same name.
	SeparateJobs bool
	// NeedsSetup says that a loss of data can include what an operator must create, such as a bucket.
	NeedsSetup bool
	// NoTakeover says that no node runs a tick that another has left unfinished.
	NoTakeover bool
	// NoQueue says that the backend does not keep waiting processes in order, so that one of them can starve.
	NoQueue bool
	// UnevenLatency says that some processes are much closer to the servers than others.
	UnevenLatency bool
	// ForeignKinds says that each kind of lock is stored as another library does it. A waiter is then not notified by a
	// holder of another kind, and a semaphore that has lost some of its data may stay for good.
	ForeignKinds bool

	// Poll is how long a waiter may take to notice that a lock is free, apart from round trips.
	Poll time.Duration
	// DeadWaiter is by how much each waiter of a process that has gone can delay a queue, if nothing bounds the sum.
	DeadWaiter time.Duration
	// DeadWaiterGroup is by how much such waiters for a fair lock or an election, with no live one between them, can delay it.
	DeadWaiterGroup time.Duration
	// Contention is by how much each other call for a name can delay a request, also on its way into the queue.
	Contention time.Duration
	// Skew is how long an expired hold may still block others.
	Skew time.Duration
	// SafeTTL is the TTL below which contention for a name can make a renewal or an acquisition time out.
	SafeTTL time.Duration
	// Slack is by how much a call may exceed a time limit.
	Slack time.Duration
}
