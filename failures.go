package pawl

import (
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// failureLog logs the backend errors of a loop that retries for ever and so has no caller to return them to. It
// also decides which errors end the loop.
type failureLog struct {
	logLimiter
	c         *Client
	msg, name string

	// Guarded by core.mu.
	worked      bool           // the backend has decided a request of the loop
	deniedSince driver.Instant // the first ErrDenied since then; 0: none
}

// withFailureLog returns a copy of c that logs msg while the backend keeps failing its requests.
func (c *Client) withFailureLog(msg, name string) *Client {
	logging := *c
	logging.failures = &failureLog{c: c, msg: msg, name: name}
	return &logging
}

// report logs err unless it has logged recently. f may be nil. It may be called with core.mu held.
func (f *failureLog) report(err error) {
	if f != nil && f.allow() {
		f.c.warn(f.msg, "lock", f.name, "err", err)
	}
}

// maxDenial is how long a loop that has worked before retries ErrDenied. A backend may deny access for a moment while
// credentials are rotated or its authorization service restarts.
const maxDenial = 30 * time.Second

// onResponseLocked records that the backend has decided a request of the loop. f may be nil.
func (f *failureLog) onResponseLocked() {
	if f != nil {
		f.worked = true
		f.deniedSince = 0
	}
}

// denialStart returns when the current denial began, or 0.
func (f *failureLog) denialStart() driver.Instant {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	return f.deniedSince
}

// continueDenial records that the denial which began at start has not ended, although other requests had a response.
func (f *failureLog) continueDenial(start driver.Instant) {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	f.deniedSince = start
}

// final reports whether err must end the loop.
func (f *failureLog) final(err error) bool {
	if !errors.Is(err, ErrDenied) {
		return task.Permanent(err)
	}
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	now := driver.Now()
	if f.deniedSince == 0 {
		f.deniedSince = now
	}
	return !f.worked || now.Sub(f.deniedSince) >= maxDenial
}
