package plan

import (
	"context"
	"strings"
	"time"
)

// Record is a kind of result that a schedule keeps in the backend.
type Record uint8

const (
	NoRecord      Record = iota
	TickRecord           // NAME@tick or NAME@rerun-N@tick, with the tick in RFC 3339
	ZoneRecord           // NAME@zone
	HistoryRecord        // @job:NAME, @job-pause:NAME, @job-rerun:NAME or @job-request:NAME@tick
)

// The name of a job follows these prefixes in the names of its entries; see package history.
const (
	EntryPrefix   = "@job"
	HistoryPrefix = EntryPrefix + ":"
	PausePrefix   = EntryPrefix + "-pause:"
	RequestPrefix = EntryPrefix + "-rerun:"

	TickRequestPrefix = EntryPrefix + "-request:" // The name of the job is followed by "@" and a tick.
)

// MaxJobName is the longest name of a job, in bytes. The names of its records and entries are up to 46 bytes longer.
const MaxJobName = 4050

// ZoneSuffix follows the name of a job in the name of its ZoneRecord.
const ZoneSuffix = "@zone"

// CutEntry splits the name of an entry into its prefix and the name of its job.
func CutEntry(name string) (prefix, job string, ok bool) {
	for _, prefix := range []string{HistoryPrefix, PausePrefix, RequestPrefix, TickRequestPrefix} {
		if job, ok := strings.CutPrefix(name, prefix); ok {
			return prefix, job, true
		}
	}
	return "", "", false
}

// Format returns a tick as it appears in names and messages.
func Format(tick time.Time) string { return tick.UTC().Format(time.RFC3339Nano) }

// RecordOf returns which record of a schedule a name has the form of.
func RecordOf(name string) Record {
	if _, _, ok := CutEntry(name); ok {
		return HistoryRecord
	}
	if strings.HasSuffix(name, ZoneSuffix) {
		return ZoneRecord
	}
	if _, _, ok := CutTick(name); ok {
		return TickRecord
	}
	return NoRecord
}

// CutTick splits a name of the form NAME@tick.
func CutTick(name string) (before string, tick time.Time, ok bool) {
	before, after, ok := strings.CutLast(name, "@")
	if !ok {
		return "", time.Time{}, false
	}
	tick, err := time.Parse(time.RFC3339Nano, after)
	return before, tick, err == nil
}

type claimKey struct{}

// WithClaim returns the context of a run that holds the Once with the given name.
func WithClaim(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, claimKey{}, name)
}

// ClaimOf returns the name of the Once that the run with ctx holds: that of its tick, or of a rerun.
func ClaimOf(ctx context.Context) string {
	name, _ := ctx.Value(claimKey{}).(string)
	return name
}
