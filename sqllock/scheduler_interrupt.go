package sqllock

// This file clears the way for the retry of a renewal that has timed out. A dead connection looks like a server that has paused,
// where each interruption costs a session and a caller's result. So it ends only what has kept that renewal waiting.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// afterRenewal makes sure that the retry of a renewal that has timed out waits for no dead connection, and for
// none that a locked row keeps busy.
func (d *Driver) afterRenewal(ctx context.Context, requests []*request, sent driver.Instant) {
	if ctx.Err() != context.DeadlineExceeded || d.product.embedded {
		return
	}
	starved := d.scheduler.lackedConnection(requests)
	if starved {
		d.scheduler.endRowWaits()
	}
	waited := driver.Now().Sub(sent)
	if waited < d.silence() { // A shorter wait may be mere latency.
		return
	}

	if d.sessions.Allows(sessions.Renewal, "") { // Otherwise the checks of the sessions replace the connections.
		d.replaceIdleSoon()
	}
	age := max(d.silence(), waited/2)
	d.scheduler.interrupt(requests, age)
	if !starved || d.opener.Refused() {
		return
	}

	freed := d.scheduler.interruptOldest(age) // A batch comes first, because it also has a worker.
	if !freed {
		d.opener.InterruptOldest(age)
	}
}

// interrupt ends the batches that have kept the names of some requests busy for at least the given time. For their
// requests that is the same as a timeout.
func (s *scheduler) interrupt(requests []*request, age time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range requests {
		if a := s.inFlight[r.name]; a != nil && a.hasRunFor(age) {
			a.cancel()
		}
	}
}

// interruptOldest ends the oldest batch that has run for at least the given time, and reports whether there is one. The reasons
// are those of [dbconn.Opener.InterruptOldest].
func (s *scheduler) interruptOldest(age time.Duration) (found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var oldest *attempt
	for _, a := range s.inFlight {
		if a.hasRunFor(age) && (oldest == nil || a.began.Before(oldest.began)) {
			oldest = a
		}
	}
	if oldest != nil {
		oldest.cancel()
	}
	return oldest != nil
}

func (a *attempt) hasRunFor(age time.Duration) bool {
	return a.cancel != nil && time.Since(a.began) >= age
}

// lackedConnection reports whether one of some abandoned requests has never run, although its name was free.
func (s *scheduler) lackedConnection(requests []*request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(requests, func(r *request) bool { return r.attempts == 0 && !r.finished() && s.inFlight[r.name] == nil })
}

// reportAsTimeout replaces the errors that [scheduler.interrupt] has caused, since no caller has cancelled a request.
func reportAsTimeout(batch []*request) {
	for _, r := range batch {
		if errors.Is(r.result.err, context.Canceled) {
			r.result.err = dbconn.ErrInterrupted
		}
	}
}

// makeRoomInPgxPool follows an interruption. A pooler is exempt: it would drop pgx's request to cancel the statement of a
// client that is gone, and the statement would keep its session.
func (c *conn) makeRoomInPgxPool() {
	if c.driver.pool != nil && !c.driver.pooler.Load() {
		dbconn.FinishClosing(c.sql)
	}
}
