package driverkit

import (
	"cmp"
	"log/slog"
	"sync"
)

// maxCleanupFailures is the number of failures in a row at which a running driver warns.
const maxCleanupFailures = 3

// CleanupFailures logs a background cleanup that keeps failing. Its zero value is ready, and safe for concurrent use.
type CleanupFailures struct {
	mu        sync.Mutex
	inARow    int
	succeeded bool   // some run has
	atClose   func() // logs the last failure; nil if Close has nothing to report
}

// Note records the result of a run, and warns at the third failure in a row. A nil log is slog.Default.
func (f *CleanupFailures) Note(log *slog.Logger, backend string, err error) {
	warn := func(what string) {
		cmp.Or(log, slog.Default()).Warn(backend+": cleanup "+what+", so unused entries may accumulate", "err", err)
	}
	f.mu.Lock()
	if err == nil {
		f.inARow = 0
		f.succeeded = true
	} else {
		f.inARow++
	}
	f.atClose = nil
	if !f.succeeded && f.inARow < maxCleanupFailures {
		f.atClose = func() { warn("failed") }
	}
	keepsFailing := f.inARow == maxCleanupFailures
	f.mu.Unlock()
	if keepsFailing {
		warn("keeps failing")
	}
}

// Close warns if every run has failed, and they were too few for Note to warn: a short-lived process has only one. A
// driver calls it after its last run.
func (f *CleanupFailures) Close() {
	f.mu.Lock()
	report := f.atClose
	f.atClose = nil
	f.mu.Unlock()
	if report != nil {
		report()
	}
}
