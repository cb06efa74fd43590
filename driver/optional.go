package driver

import (
	"context"
	"iter"
	"time"
)

// Inspector is an optional interface that shows holders and waiters. A force-release is Inspect followed by the Release
// of a [Hold] that it returned.
type Inspector interface {
	// Inspect returns what the backend knows about a name. A free name is a Record without Holds, and no error.
	Inspect(ctx context.Context, name string) (Record, error)
	// List yields the names in use that begin with prefix, in no particular order. It may yield a free name, without
	// Holds. An entry that it cannot read does not end it: it yields that error last.
	List(ctx context.Context, prefix string) iter.Seq2[Record, error]
}

// Watcher is an optional interface that reports when a name may have changed. The subscription is active when Watch
// returns, and notifications may coalesce. Without it, observers poll Inspect.
type Watcher interface {
	Watch(ctx context.Context, name string) (<-chan struct{}, error) // closed when ctx ends or the watch is lost
}

// Attacher is an optional interface for a backend whose holds depend only on their TTL, so that another process can
// take one over.
type Attacher interface {
	// Attach confirms r.Hold, which some client acquired earlier, renews it, and from now on reports its loss to
	// r.Notify. It returns ErrNotHeld if the hold has ended.
	Attach(ctx context.Context, r Request) (Grant, error)
}

// Detacher complements [Attacher] on a backend whose holds also end with their process, or whose driver keeps state for
// them until their release.
type Detacher interface {
	// Detach makes h depend only on its TTL from now on. It returns ErrNotHeld if the hold has ended.
	Detach(ctx context.Context, h Hold) error
}

// Resizer is an optional interface that changes the limit of a semaphore in use.
type Resizer interface {
	// Resize sets the limit for everybody, until the semaphore has no holders or waiters. A higher limit admits waiters
	// at once. A lower one revokes no permit, but admits nobody until enough are released. It returns ErrNotHeld if the
	// name is not in use, and ErrMismatch if it is in use as another kind.
	Resize(ctx context.Context, name string, limit int) error
}

// Raiser is an optional interface that advances a name's fencing tokens. A quorum uses it to write back the largest
// token that its members proposed, and an operator to get above a wrong high-water mark of package fence.
type Raiser interface {
	// Raise makes every later grant of h.Name larger than token, if h still holds the name; otherwise it returns
	// ErrNotHeld. A token that is not larger than the current one changes nothing. One that is more than RaiseLimit
	// ahead of the backend's clock, in microseconds since 1970, is ErrInvalid. Other names keep their tokens.
	Raise(ctx context.Context, h Hold, token int64) error
}

// RaiseLimit bounds Raiser, so that no mistake can use up the tokens of a name.
const RaiseLimit = 10 * 365 * 24 * time.Hour

// Limiter is an optional interface for a backend that cannot store values of every size, or has no tokens. The client checks
// the limits before it sends a request.
type Limiter interface {
	// Limits returns the sizes above which the backend fails. It does no I/O and does not block.
	Limits() Limits
}

// Limits are the largest sizes that a backend accepts, in bytes before any encoding by the driver. Zero means no limit.
// A driver that truncates a field instead of failing reports no limit for it.
//
// If a server has a lower limit than its driver reports, Release returns [ErrInvalid] and leaves the hold as it is. The
// client then releases it again with a short [End.Value], which records that the result was too large.
type Limits struct {
	Result int // End.Value: the result of a Once
	Value  int // Request.Value: what a leader publishes
	Holder int // Holder.Label and Holder.Note together

	NoTokens bool // every Grant has the token 0, so fence.Do refuses a lock before it waits
}

// LimitsOf returns the limits of d, or the zero [Limits] if d is not a [Limiter].
func LimitsOf(d Driver) Limits {
	if l, ok := d.(Limiter); ok {
		return l.Limits()
	}
	return Limits{}
}

// Named is an optional interface that identifies the backend.
type Named interface {
	// Store names the backend and the namespace in it, without secrets and in the same way in every process, such as
	// "redis 10.0.0.4:6379/0 app:". The client orders the locks of several backends by it. Equal strings do not
	// prove that two drivers share a backend: for that, the client looks for a hold's ID with [Inspector]. It does no I/O.
	Store() string
}

// Record is what a backend knows about a name.
type Record struct {
	Name    string
	Holds   []HeldBy
	Limit   int      // Permits
	Waiters int      // -1: unknown
	Line    []Waiter // the first MaxLine waiters, in order; nil: the backend does not list them
}

// MaxLine is how many waiters a Record lists at most.
const MaxLine = 100

// Waiter describes a position in the queue.
type Waiter struct {
	ID    string    // of the Hold that is requested
	Who   Holder    // zero: unknown
	Since time.Time // by the backend's clock; zero: unknown
}

// HeldBy describes a hold.
type HeldBy struct {
	Hold                    // what Release needs to end it; a Token of 0 is unknown
	Who       Holder        // zero: unknown
	Since     time.Time     // zero: unknown
	Remaining time.Duration // by the backend's clock; 0: unknown; negative: it never expires
	Value     []byte        // Leader

	// Foreign is set by Inspect and List if the entry has the form of neither pawl's holds nor a known library's. In a
	// shared layout it may then be an application's data, so operators are warned before a force-release.
	Foreign bool

	// Refusal is set by Inspect and List if the entry is no lock, but blocks the name. It is the ErrInvalid with which
	// Release refuses to delete it, so operators are offered no force-release.
	Refusal error
}

// Incarnated is an optional interface that detects restarts. A quorum needs it: a member that restarted empty has
// forgotten its votes, and must not vote again before every hold that it may have forgotten has expired.
type Incarnated interface {
	// Incarnation identifies the current period in which the backend has lost nothing that it confirmed, and returns a
	// lower bound for its age. A backend that certainly kept all its data over a restart may keep its id; otherwise a
	// restart changes it. Two backends never have the same id, and one backend has the same id through every driver. A
	// backend that cannot tell returns errors.ErrUnsupported.
	Incarnation(ctx context.Context) (id string, age time.Duration, err error)
}

// Surveyed is an optional interface that describes the backend for operators. No locking decision depends on it.
type Surveyed interface {
	Survey(ctx context.Context) (Survey, error)
}

// Survey is what a backend reports about itself. The zero value means that nothing is known.
type Survey struct {
	Host     string // the host by which it was addressed, without port; "": unknown
	Replicas int    // servers that can replace it in a failover; -1: unknown
	Keeps    Keeps
}

// Keeps says which confirmed writes survive a crash of the backend.
type Keeps uint8

const (
	KeepsUnknown Keeps = iota
	KeepsNothing       // memory only
	KeepsMost          // snapshots, or a log that is synced now and then
	KeepsAll           // every write is synced before it is confirmed
)

// Examiner is an optional interface that finds settings which make this backend's locks unsafe or slow.
type Examiner interface {
	// Examine checks the backend and changes nothing in it. ttl is that of the intended locks, and ctx bounds the call.
	// A check that cannot be made is a Finding too. No text contains a password or a full URL.
	Examine(ctx context.Context, ttl time.Duration) []Finding
}

// Finding is the result of one check, for people.
type Finding struct {
	Check  string // what was checked, in a word or two: "persistence"
	Level  Level
	Why    string // what was found, and what follows from it
	Remedy string // what to do about it; empty if it is Fine
}

// Level is the severity of a [Finding].
type Level uint8

const (
	Fine    Level = iota
	Warning       // locks work, and a rare event breaks them or makes them slow
	Failure       // locks do not work, or will break without any such event
)

func (l Level) String() string { return [...]string{"ok", "warning", "failure"}[min(l, Failure)] }
