package run

import (
	"errors"
	"os"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
)

// onLoss is the flag --on-loss.
type onLoss struct {
	policy lossPolicy
	signal os.Signal // nil: SIGTERM
}

func (l *onLoss) Set(s string) error {
	s = strings.ToLower(strings.TrimSpace(s))
	name, isSignal := strings.CutPrefix(s, "signal=")
	switch {
	case s == "term":
		*l = onLoss{}
	case s == "kill":
		*l = onLoss{policy: lossKill}
	case s == "warn":
		*l = onLoss{policy: lossWarn}
	case isSignal:
		sig, ok := process.ParseSignal(name)
		if !ok {
			return errors.New("unknown signal")
		}
		*l = onLoss{signal: sig}
	default:
		return errors.New("must be term, kill, warn or signal=SIG")
	}
	return nil
}

func (l *onLoss) String() string {
	switch {
	case l.policy == lossKill:
		return "kill"
	case l.policy == lossWarn:
		return "warn"
	case l.signal != nil:
		return "signal=" + process.SignalName(l.signal)
	}
	return "term"
}

func (l *onLoss) Type() string { return "ACTION" }
