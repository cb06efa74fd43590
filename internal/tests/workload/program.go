package workload

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"
)

// Program is everything that decides a run. It is plain data, and its text form is JSON. Here and in the types below,
// a field with the tag omitzero is optional: Shrink tries the program without it.
type Program struct {
	Backend   string
	Seed      uint64 // of the environment's random decisions
	Processes int
	Servers   int
	Latency   Duration // the mean time of a message on the slowest link
	Options   []string `json:",omitzero"` // those of Target.Options that are on

	Slice          Duration `json:",omitzero"` // pawl.Options.Slice
	Hooks          bool     `json:",omitzero"` // the clients have an event hook
	BlockedHooks   bool     `json:",omitzero"` // it blocks at the first renewal until the end, as does the logger
	PanickingHooks bool     `json:",omitzero"` // it panics at each event

	// All nodes of the program's one schedule must agree on these.
	Period     Duration
	Jitter     Duration `json:",omitzero"`
	SkipMissed bool     `json:",omitzero"`
	OnPlan     bool     `json:",omitzero"` // use ScheduleOn
	Attempts   int      `json:",omitzero"`
	Grace      Duration `json:",omitzero"`
	Retries    int      `json:",omitzero"`

	Steps  []*Step
	Faults []*Fault `json:",omitzero"`
}

// Step is a call of the public API, or a series of equal calls.
type Step struct {
	Do      string   // the name of an operation
	At      Duration `json:",omitzero"` // after the start; for a nested step, after its parent has its lease
	Process int      `json:",omitzero"`
	Locks   []Lock   `json:",omitzero"`

	Try      bool     `json:",omitzero"` // use the method that does not wait
	Callback bool     `json:",omitzero"` // use Do instead of Lock and Unlock, and Turn.Run instead of End
	Pick     int      `json:",omitzero"` // chooses among the variants of an operation
	Window   Duration `json:",omitzero"` // of a Once
	Drain    Duration `json:",omitzero"` // of an election

	// The fields of pawl.Options. The default TTL is a second.
	TTL, Wait, MinHold, MaxHold, Linger Duration `json:",omitzero"`
	Span                                int      `json:",omitzero"`
	NoKeepalive, NoReentry, AsyncUnlock bool     `json:",omitzero"`

	Timeout       Duration `json:",omitzero"` // the context of the call ends after this time,
	AfterRequests int      `json:",omitzero"` // or during this request of its process
	Cause         string   `json:",omitzero"` // a key of causes. With a cause, the context has no deadline
	WithoutCancel bool     `json:",omitzero"` // a nested call outlives the context of its parent

	Work        Duration `json:",omitzero"`
	IgnoresLoss bool     `json:",omitzero"` // the work continues when its context ends
	Fails       bool     `json:",omitzero"` // the work returns an error
	Panics      bool     `json:",omitzero"` // a scheduled function panics after its work
	RunTick     bool     `json:",omitzero"` // a turn with a callback uses Schedule.RunTick
	Nested      []*Step  `json:",omitzero"` // called with the context of the lease, each in its own goroutine
	UnlockEarly bool     `json:",omitzero"` // do not wait for the nested steps

	Detach      bool     `json:",omitzero"` // after the work, pass the lease to process number Pick
	AttachAfter Duration `json:",omitzero"`

	MoreCallers int      `json:",omitzero"` // further goroutines that make the same call,
	Interval    Duration `json:",omitzero"` // each starting this long after the one before
	MoreRounds  int      `json:",omitzero"` // how often each goroutine repeats it
}

// Fault is something that the environment does to a run. Each kind of fault reads the fields that it needs.
type Fault struct {
	Do string   // one of Target.Faults
	At Duration `json:",omitzero"`

	Process      int    `json:",omitzero"`
	Server       int    `json:",omitzero"`
	AllProcesses bool   `json:",omitzero"`
	AllServers   bool   `json:",omitzero"`
	Name         string // of a lock

	AfterRequests int      `json:",omitzero"` // it begins only during this request of Process
	For           Duration `json:",omitzero"` // how long it lasts
	Amount        Duration `json:",omitzero"` // of a delay, or of a clock step
	Spared        int      `json:",omitzero"` // the percentage of messages that it does not hit
	Silent        bool     `json:",omitzero"` // the other side is not notified: no connection is reset
	Pick          int      `json:",omitzero"` // chooses among its variants or victims
}

// Has reports whether an option of the backend is on.
func (p *Program) Has(option string) bool { return slices.Contains(p.Options, option) }

// Uses reports whether the program has an operation or a fault of that name, or a step that sets the field of that name.
func (p *Program) Uses(name string) bool {
	uses := func(s *Step) bool {
		field := reflect.ValueOf(s).Elem().FieldByName(name)
		return s.Do == name || field.IsValid() && !field.IsZero()
	}
	return slices.ContainsFunc(flatten(p.Steps), uses) || slices.ContainsFunc(p.Faults, func(f *Fault) bool { return f.Do == name })
}

// MaxTTL returns the longest TTL that the program uses.
func (p *Program) MaxTTL() time.Duration {
	longest := defaultTTL
	for _, s := range flatten(p.Steps) {
		longest = max(longest, s.TTL.Std())
	}
	return longest
}

// String returns the program as JSON, with one line for each step and fault.
func (p *Program) String() string {
	text, _ := json.Marshal(p) // no field can fail
	return string(bytes.ReplaceAll(text, []byte(`{"Do"`), []byte("\n  {\"Do\"")))
}

// Parse reads the result of [Program.String].
func Parse(text []byte) (*Program, error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	p := &Program{}
	if err := decoder.Decode(p); err != nil {
		return nil, err
	}
	if p.Processes < 1 || p.Servers < 1 {
		return nil, errors.New("a program needs at least one process and one server")
	}
	for _, s := range flatten(p.Steps) {
		if operationNamed(s.Do) == nil {
			return nil, fmt.Errorf("there is no operation %q", s.Do)
		}
		if len(s.Locks) == 0 && s.Do != "close" {
			return nil, fmt.Errorf("a step %q has no lock", s.Do)
		}
	}
	return p, nil
}

// flatten returns steps and all that are nested in them.
func flatten(steps []*Step) []*Step {
	all := slices.Clone(steps)
	for _, s := range steps {
		all = append(all, flatten(s.Nested)...)
	}
	return all
}

// Duration is a time.Duration that JSON shows as text.
type Duration time.Duration

const (
	microsecond = Duration(time.Microsecond)
	millisecond = Duration(time.Millisecond)
	second      = Duration(time.Second)

	defaultTTL = time.Second
)

// Std returns d as the type of the standard library.
func (d Duration) Std() time.Duration { return time.Duration(d) }

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.Std().String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = Duration(parsed)
	return err
}
