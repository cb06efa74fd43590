package history

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// An entry is its version in decimal, followed by its JSON. The backend keeps the greater of two values.
const versionDigits = 19

// ErrDamaged is the error of a history that cannot be decoded.
var ErrDamaged = fmt.Errorf("its history is damaged: delete it with DeleteJob or pawl job --delete (%w)", driver.ErrInvalid)

// OverdueRetention returns the time from now until a week after the run of the tick next must have started. A job without
// nodes is overdue during that week.
func OverdueRetention(now, next time.Time, jitter time.Duration) time.Duration {
	const week = 7 * 24 * time.Hour
	return min(max(next.Add(jitter).Sub(now), 0), maxSpan) + week
}

// Retention returns how long h is kept from now: for its OverdueRetention, and while it remembers a tick that can be rerun.
// An outstanding one is kept for as long as a tick of today would be. The run in progress counts too: its node may die.
func (h *History) Retention(now time.Time) time.Duration {
	keep := OverdueRetention(now, h.Next, h.Jitter)
	for _, s := range h.States {
		if h.keeps(s) {
			keep = max(keep, s.Keep)
		} else if s.Outcome != Succeeded {
			keep = max(keep, s.Tick.Add(s.Keep).Sub(now))
		}
	}
	for _, s := range h.Backlog {
		keep = max(keep, s.Keep)
	}
	if h.Running != nil {
		keep = max(keep, h.Running.Tick.Add(h.Keep(nil, h.Running.Tick)).Sub(now))
	}
	return keep
}

// Encode returns the stored form of an entry.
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
	if !ok || slices.ContainsFunc(h.Backlog, func(s Series) bool { return !s.isValid() }) {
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

// DecodeActions is Decode for the actions. A damaged entry has none, and has no version.
func DecodeActions(value []byte) Actions {
	a, version, _ := decode[Actions](value)
	a.Version = version
	return a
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
	return stored, h.Retention(now).Truncate(time.Second), err
}

// Truncate returns valid text of at most limit bytes that begins as s does.
func Truncate(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit-len("...")] + "..."
	}
	return strings.ToValidUTF8(s, "")
}

// evenSeries is the stored form of States that differ only in their ticks, which are evenly spaced. All get the longest Keep.
type evenSeries struct {
	State
	More int           `json:"more,omitempty"` // the number of ticks after the first
	Step time.Duration `json:"step,omitempty"`
}

// maxSeries bounds the size of a history.
const maxSeries = RememberedTicks + 1

// MarshalJSON encodes the states as series.
func (all States) MarshalJSON() ([]byte, error) { return json.Marshal(all.evenSeries()) }

func (all States) evenSeries() []evenSeries {
	stored := []evenSeries{}
	for i, s := range all {
		if i > 0 {
			last := &stored[len(stored)-1]
			step := s.Tick.Sub(all[i-1].Tick)
			same := s
			same.Tick, same.Keep = last.Tick, last.Keep
			if same == last.State && (last.More == 0 || last.Step == step) && last.More < maxStates {
				last.More++
				last.Step, last.Keep = step, max(last.Keep, s.Keep)
				continue
			}
		}
		stored = append(stored, evenSeries{State: s})
	}
	return stored
}

// UnmarshalJSON decodes the result of MarshalJSON.
func (all *States) UnmarshalJSON(text []byte) error {
	var stored []evenSeries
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
