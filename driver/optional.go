package driver

import (
	"context"
	"iter"
	"time"
)

// Inspector is optional: who holds, who waits. Stealing is Inspect, then Release of the Hold that it showed.
type Inspector interface {
	// Inspect says what the store knows of a name. A free name is a Record without Holds, and no error.
	Inspect(ctx context.Context, name string) (Record, error)
	// List yields the names in use that begin with prefix, in no order; a free name may be yielded, without Holds.
	List(ctx context.Context, prefix string) iter.Seq2[Record, error]
}

// Watcher is optional: "it may have changed". The subscription is live when Watch returns; ticks may coalesce. Without
// it, observers poll Inspect.
type Watcher interface {
	Watch(ctx context.Context, name string) (<-chan struct{}, error) // closed when ctx ends or the watch is lost
}

// Attacher is optional: the store's holds live by TTL alone, so another process can take one over.
type Attacher interface {
	// Attach confirms r.Hold, which some client got before, renews it, and reports Lost of it to r.Notify from now on.
	// ErrNotHeld if it is over.
	Attach(ctx context.Context, r Request) (Grant, error)
}

// Detacher is needed beside Attacher by a store whose holds end with their process, and not only with their TTL.
type Detacher interface {
	// Detach lets h live by its TTL alone from now on, whatever becomes of this process. ErrNotHeld if it is over.
	Detach(ctx context.Context, h Hold) error
}

// Resizer is optional: the capacity of a semaphore can be changed while it is in use.
type Resizer interface {
	// Resize makes limit the capacity of the semaphore for everybody, until nobody has or waits for a permit. More
	// permits let waiters in at once; fewer take nothing from holders: nobody gets in until enough came back.
	// ErrNotHeld if nobody uses the name, ErrMismatch if it is in use as another kind.
	Resize(ctx context.Context, name string, limit int) error
}

// Raiser is optional: a quorum over several stores writes back the largest token that its members proposed, and an
// operator raises the tokens of a name above a wrong mark of package fence.
type Raiser interface {
	// Raise makes token the largest one that the store has given out for h.Name, if h still holds it (else ErrNotHeld):
	// every later grant is larger. A token that is not larger than the present one changes nothing. One that is more
	// than RaiseLimit ahead of the store's clock, in microseconds since 1970, is ErrInvalid. Other names keep their
	// tokens.
	Raise(ctx context.Context, h Hold, token int64) error
}

// RaiseLimit bounds Raiser, so that no mistake uses up the numbers of a name: ten years.
const RaiseLimit = 10 * 365 * 24 * time.Hour

// Limiter is an optional interface for a backend that cannot store values of every size. The client checks the limits
// before it sends a request.
type Limiter interface {
	// Limits returns the sizes above which the backend fails. It does no I/O and does not block.
	Limits() Limits
}

// Limits are the largest sizes that a backend accepts, in bytes before any encoding by the driver. Zero means no limit.
// A driver that truncates a field instead of failing reports no limit for it.
//
// If a server has a lower limit than its driver reports, Release returns ErrInvalid and leaves the hold as it is. The
// client then releases it again with a short End.Value, which records that the result was too large.
type Limits struct {
	Result int // End.Value: the result of a Once
	Value  int // Request.Value: what a leader publishes
	Holder int // Holder.Label and Holder.Note together
}

// LimitsOf returns the limits of d, or the zero Limits if d is not a Limiter.
func LimitsOf(d Driver) Limits {
	if l, ok := d.(Limiter); ok {
		return l.Limits()
	}
	return Limits{}
}

// Named is optional: which store this is.
type Named interface {
	// Store names the store and the namespace in it, the same in every process that uses them and without secrets, such
	// as "redis 10.0.0.4:6379/0 app:". It orders the locks of several stores; it does no I/O.
	Store() string
}

// Record is what a store knows about a name.
type Record struct {
	Name    string
	Holds   []HeldBy
	Limit   int      // Permits
	Waiters int      // -1: not known
	Line    []Waiter // who waits, the next one first, at most the first MaxLine; nil: the store does not tell
}

// MaxLine is how many waiters a Record names.
const MaxLine = 100

// Waiter is a place in line seen from outside.
type Waiter struct {
	ID    string    // of the Hold that is asked for
	Who   Holder    // zero: not known
	Since time.Time // by the store's clock; zero: not known
}

// HeldBy is one hold seen from outside.
type HeldBy struct {
	Hold                    // what Release needs to end it; a Token of 0 is not known
	Who       Holder        // zero: not known
	Since     time.Time     // zero: not known
	Remaining time.Duration // by the store's clock; 0: not known; negative: it never expires
	Value     []byte        // Leader
}

// Incarnated is optional: a store that can tell a restart. A quorum over several stores needs it, because a store that
// came back empty has forgotten for whom it voted: it must not vote again before everything that it may have forgotten
// is over.
type Incarnated interface {
	// Incarnation names the present life of the store, in which it has forgotten nothing that it confirmed, and says
	// how long that life has lasted at least. A store that surely kept all its data over a restart may go on with its
	// old life; one that restarted and cannot be sure begins a new one. Two stores never have the same id, and one
	// store has the same id through every driver. A store that cannot tell returns errors.ErrUnsupported.
	Incarnation(ctx context.Context) (id string, age time.Duration, err error)
}

// Surveyed is optional: what an operator should know about a store and no lock shows. Nothing is decided by it.
type Surveyed interface {
	Survey(ctx context.Context) (Survey, error)
}

// Survey is what a store tells of itself. The zero value knows nothing.
type Survey struct {
	Host     string // the host by which it was addressed, without port; "": not known
	Replicas int    // servers that copy it and may take its place; -1: not known
	Keeps    Keeps
}

// Keeps says what of that which a store confirmed is still there after it crashed.
type Keeps uint8

const (
	KeepsUnknown Keeps = iota
	KeepsNothing       // memory only
	KeepsMost          // snapshots, or a log that is synced now and then
	KeepsAll           // every write is synced before it is confirmed
)

// Examiner is optional: what would make the locks of this very store unsafe or slow.
type Examiner interface {
	// Examine looks at the store as it is now, and changes nothing in it. ttl is that of the locks it is for; ctx
	// bounds it. What could not be looked at is a Finding too. None of its texts carries a password or a full URL.
	Examine(ctx context.Context, ttl time.Duration) []Finding
}

// Finding is what a look at one thing has shown, for people.
type Finding struct {
	Check  string // what was looked at, in a word or two: "persistence"
	Level  Level
	Why    string // what was seen, and what follows from it
	Remedy string // what to do about it; empty if it is Fine
}

// Level says how bad a Finding is.
type Level uint8

const (
	Fine    Level = iota
	Warning       // locks work, and a rare event breaks them or makes them slow
	Failure       // locks do not work, or will break without any such event
)

func (l Level) String() string { return [...]string{"ok", "warning", "failure"}[min(l, Failure)] }
