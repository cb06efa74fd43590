package history

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// An entry is its version in decimal, followed by its JSON. The backend keeps the greater of two values.
const versionDigits = 19

// ErrDamaged is the error of a history that cannot be decoded.
var ErrDamaged = fmt.Errorf("its history is damaged: delete it with DeleteJob or pawl job --delete (%w)", driver.ErrInvalid)

// Entries is all that is stored about a job, apart from its locks and the records of its ticks.
type Entries struct {
	History History
	Pause   Pause
	Request Request // the last one that was made

	// Requests has the last request for each rerunnable tick, as far as they were read. Unlike Request, they
	// outlast the next tick.
	Requests []Request
}

// Requested reports whether a request for the rerun of a tick waits for a node.
func (e *Entries) Requested(s Status, now time.Time) bool {
	names := func(r Request) bool { return r.Tick.Equal(s.Tick) && r.Attempt == s.Attempt }
	return s.Rerunnable && (slices.ContainsFunc(e.Requests, names) || names(e.Request) && s.Tick.Equal(e.History.LatestRerunnable(now)))
}

// Retention returns how long a history is kept from now: until a week after the run of its next tick must have started.
// The job is overdue during that week.
func Retention(now, next time.Time, jitter time.Duration) time.Duration {
	const week, century = 7 * 24 * time.Hour, 100 * 365 * 24 * time.Hour
	return min(max(next.Add(jitter).Sub(now), 0), century) + week
}

// Encode returns the stored form of a History, a Pause or a Request.
func Encode(version int64, entry any) ([]byte, error) {
	text, err := json.Marshal(entry)
	if err != nil { // a tick after the year 9999
		return nil, fmt.Errorf("%v (%w)", err, driver.ErrInvalid)
	}
	return fmt.Appendf(nil, "%0*d%s", versionDigits, version, text), nil
}

// decode returns the zero entry if value is nil, and also, with false, if it is damaged.
func decode[T any](value []byte) (entry T, version int64, ok bool) {
	var zero T
	if len(value) < versionDigits || json.Unmarshal(value[versionDigits:], &entry) != nil {
		return zero, 0, value == nil
	}
	n, err := strconv.ParseUint(string(value[:versionDigits]), 10, 62)
	if err != nil {
		return zero, 0, false
	}
	return entry, int64(n), true
}

// Decode returns the history that is stored as value, or an empty one if value is nil.
func Decode(value []byte) (History, error) {
	h, version, ok := decode[History](value)
	if !ok {
		return History{}, ErrDamaged
	}
	h.Version = version
	return h, nil
}

// DecodePause is Decode for a pause. A damaged one is active, and has no version.
func DecodePause(value []byte) Pause {
	p, version, ok := decode[Pause](value)
	if !ok {
		return Pause{Active: true, By: "unknown", Reason: "the stored pause is damaged: resume the job to replace it"}
	}
	p.Version = version
	return p
}

// DecodeRequest is Decode for a request. A damaged one names no run, and has no version.
func DecodeRequest(value []byte) Request {
	r, version, _ := decode[Request](value)
	r.Version = version
	return r
}

// Announce returns what a call that cannot run its tick writes in place of the history stored, and for how long. If that
// is nil, it is a history that waits for the tick. Any other already waits for a tick, and is only kept from expiring.
// The write undoes no run of another node, whose history has a higher version.
func Announce(stored []byte, p plan.Plan, jitter time.Duration, tick, now time.Time) ([]byte, time.Duration, error) {
	h, err := Decode(stored)
	if err == nil && stored == nil {
		h.Follow(p, now)
		h.Describe(p, ByRunTick, jitter, now)
		h.SetNext(tick)
		stored, err = Encode(1, &h)
	}
	return stored, Retention(now, h.Next, h.Jitter).Truncate(time.Second), err
}

// Truncate returns valid text of at most limit bytes that begins as s does.
func Truncate(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit-len("...")] + "..."
	}
	return strings.ToValidUTF8(s, "")
}

// series is the stored form of states that differ only in their ticks, which are evenly spaced.
type series struct {
	State
	More int           `json:"more,omitempty"` // the number of ticks after the first
	Step time.Duration `json:"step,omitempty"`
}

// maxSeries bounds the size of a history.
const maxSeries = RememberedTicks + 1

// MarshalJSON encodes the latest states that fit into maxSeries.
func (all States) MarshalJSON() ([]byte, error) {
	stored := []series{}
	for i, s := range all {
		if i > 0 {
			last := &stored[len(stored)-1]
			step := s.Tick.Sub(all[i-1].Tick)
			same := s
			same.Tick = last.Tick
			if same == last.State && (last.More == 0 || last.Step == step) {
				last.More++
				last.Step = step
				continue
			}
		}
		stored = append(stored, series{State: s})
	}
	return json.Marshal(stored[max(len(stored)-maxSeries, 0):])
}

// UnmarshalJSON decodes the result of MarshalJSON.
func (all *States) UnmarshalJSON(text []byte) error {
	var stored []series
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	*all = States{}
	for _, s := range stored {
		for range 1 + min(s.More, maxStates) {
			*all = all.with(s.State)
			s.Tick = s.Tick.Add(s.Step)
		}
	}
	return nil
}
