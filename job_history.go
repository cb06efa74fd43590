package pawl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

const (
	historyPrefix = "@job:" // the history of the job NAME is the stored result of "@job:NAME"
	versionDigits = 19      // the result begins with its version, so that the backend can keep the greater of two

	maxUnfinished = 8   // ticks whose attempts are counted at one time
	maxErrorText  = 512 // bytes
	maxNodeText   = 128 // bytes
)

// history is what the backend keeps about a job. Its version in decimal, followed by its JSON, is a stored format.
type history struct {
	version int64

	Running    *storedRun    `json:"running,omitempty"`
	Last       *storedRun    `json:"last,omitempty"`
	Success    *storedRun    `json:"success,omitempty"`
	Next       time.Time     `json:"next,omitzero"`
	Jitter     time.Duration `json:"jitter,omitempty"`
	Unfinished []tickStarts  `json:"unfinished,omitempty"` // the one that was started last is last
}

// storedRun is a JobRun in the history.
type storedRun struct {
	Hold     string        `json:"hold"` // the ID of its hold on the job's mutex
	Tick     time.Time     `json:"tick"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"ns,omitempty"`
	Node     string        `json:"node"`
	Attempt  int           `json:"attempt"`
	Outcome  string        `json:"outcome"`
	Error    string        `json:"error,omitempty"`
}

// tickStarts counts the attempts that a tick has used.
type tickStarts struct {
	Tick   time.Time `json:"tick"`
	Starts int       `json:"starts"`
}

// is reports whether r and o are the same run, perhaps at different stages. o may be nil.
func (r *storedRun) is(o *storedRun) bool {
	return o != nil && r.Hold == o.Hold && r.Tick.Equal(o.Tick)
}

// supersedes reports whether r replaces o, which may be nil, if r has lost the mutex that orders runs.
func (r *storedRun) supersedes(o *storedRun) bool {
	return o == nil || r.is(o) || r.Started.After(o.Started)
}

func (r *storedRun) public() *JobRun {
	if r == nil {
		return nil
	}
	return &JobRun{Tick: r.Tick, Started: r.Started.UTC(), Duration: r.Duration, Node: r.Node, Attempt: r.Attempt,
		Outcome: r.Outcome, Error: r.Error}
}

func (h *history) job(name string) Job {
	return Job{Name: name, Running: h.Running.public(), Last: h.Last.public(), LastSuccess: h.Success.public(),
		Next: h.Next, Jitter: h.Jitter}
}

// starts returns how many attempts tick has used.
func (h *history) starts(tick time.Time) int {
	for _, u := range h.Unfinished {
		if u.Tick.Equal(tick) {
			return u.Starts
		}
	}
	return 0
}

// setStarts sets how many attempts tick has used. 0 removes its count.
func (h *history) setStarts(tick time.Time, starts int) {
	h.Unfinished = slices.DeleteFunc(h.Unfinished, func(u tickStarts) bool { return u.Tick.Equal(tick) })
	if starts > 0 {
		h.Unfinished = append(h.Unfinished, tickStarts{tick, starts})
	}
	h.Unfinished = h.Unfinished[max(len(h.Unfinished)-maxUnfinished, 0):]
}

// markDied ends the run in progress, if there is one. The caller knows that its hold is gone.
func (h *history) markDied() {
	if h.Running == nil {
		return
	}
	died := *h.Running
	died.Outcome = runDied
	died.Error = "the node stopped, or lost its connection to the backend, during the run"
	h.Last = &died
	h.Running = nil
}

// readHistory returns the history of a job, which is empty if the backend has none.
func readHistory(ctx context.Context, store driver.ResultStore, name string) (history, error) {
	r, err := store.Result(withoutCause(ctx), historyPrefix+name)
	if errors.Is(err, ErrNotHeld) {
		return history{}, nil
	}
	if err != nil {
		return history{}, err
	}
	return decodeHistory(r.Value)
}

var errBadHistory = fmt.Errorf("its history is damaged: delete it with DeleteJob or pawl job --delete (%w)", ErrInvalid)

func decodeHistory(value []byte) (history, error) {
	var h history
	if len(value) < versionDigits || json.Unmarshal(value[versionDigits:], &h) != nil {
		return history{}, errBadHistory
	}
	version, err := strconv.ParseUint(string(value[:versionDigits]), 10, 62)
	if err != nil {
		return history{}, errBadHistory
	}
	h.version = int64(version)
	return h, nil
}

func (h *history) encode() ([]byte, error) {
	text, err := json.Marshal(h)
	if err != nil { // a tick after the year 9999
		return nil, fmt.Errorf("%v (%w)", err, ErrInvalid)
	}
	return fmt.Appendf(nil, "%0*d%s", versionDigits, h.version, text), nil
}

// truncate returns valid text of at most limit bytes that begins as s does.
func truncate(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit-len("...")] + "..."
	}
	return strings.ToValidUTF8(s, "")
}
