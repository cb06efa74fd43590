package task

import (
	"cmp"
	"log/slog"
	"sync/atomic"
)

// CleanupFailures logs a background cleanup that keeps failing. Its zero value is ready, and safe for concurrent use.
type CleanupFailures struct{ inARow atomic.Int64 }

// Note records the result of a run, and warns at the third failure in a row. A nil log is slog.Default.
func (f *CleanupFailures) Note(log *slog.Logger, backend string, err error) {
	if err == nil {
		f.inARow.Store(0)
	} else if f.inARow.Add(1) == 3 {
		cmp.Or(log, slog.Default()).Warn(backend+": cleanup keeps failing, so unused entries may accumulate", "err", err)
	}
}
