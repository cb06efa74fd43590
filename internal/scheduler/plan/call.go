package plan

import (
	"context"
	"errors"
	"time"
)

// This file has the calls of a job: processes that another scheduler starts, such as cron, each for one tick.

// maxEarlyCall is how long before a tick a call may begin. Where ticks are close, the limit is a third of the time between
// them: with a period of 9 s, a call belongs to a tick from 3 s before it until 6 s after it.
const maxEarlyCall = 10 * time.Second

// OfCall returns the tick of a call that has begun at the given time, or the zero time.
func OfCall(p Plan, at time.Time) time.Time {
	last, next := Last(p, at), p.Next(at)
	if !next.IsZero() && next.Sub(at) <= min(maxEarlyCall, next.Sub(last)/3) {
		return next
	}
	return last
}

// Call is what the command tells Schedule.RunTick about its process.
type Call struct {
	Time   time.Time // when it began. Its wait for the backend counts as part of the wait of RunTick
	Origin Origin

	SawOutage bool // that wait was for a backend that failed

	// AnyRerun lets a call whose tick was run or skipped start the requested rerun of another tick. A function of a Go
	// program may use the tick that it has passed, and so must not be called for another.
	AnyRerun bool
}

// Origin identifies the crontab line that has made a call. It is stored with the call's run.
type Origin struct {
	Host    string `json:"host"`    // a hash
	Command string `json:"command"` // a hash of 16 bits, since arguments may be secret
}

// maxCallSpread is how far apart one scheduler starts two lines that are due together.
const maxCallSpread = 30 * time.Second

// ErrOtherCommand is the error of a call whose tick was used by another line with the same job's name.
var ErrOtherCommand = errors.New("this machine has just begun that tick with another command")

// ErrOutcomeNotStored is the error of a call whose tick does not run again, although the history lacks the end of its run.
var ErrOutcomeNotStored = errors.New("the tick is recorded and does not run again, but its outcome could not be stored")

// IsOtherLine reports whether a run with the given origin and start is from another line of the crontab that has made c.
// Machines may have different commands for one job, and a later call may be one by hand.
func (c Call) IsOtherLine(o Origin, started time.Time) bool {
	return o.Host == c.Origin.Host && o.Command != c.Origin.Command && c.Time.Sub(started) <= maxCallSpread
}

type callKey struct{}

// WithCall returns a context for Schedule.RunTick.
func WithCall(ctx context.Context, c Call) context.Context {
	return context.WithValue(ctx, callKey{}, c)
}

// CallOf returns the call that ctx has, or else one that begins now. Its time has no monotonic reading, so that the time
// of a suspend counts as waiting too.
func CallOf(ctx context.Context, now time.Time) Call {
	c, ok := ctx.Value(callKey{}).(Call)
	if !ok {
		c.Time = now
	}
	c.Time = c.Time.Round(0)
	return c
}
