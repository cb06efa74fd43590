package pawl

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/holdsonly"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// This file reads what a starting node needs for its decision about the latest tick.

// firstDecision returns what a node does first.
func (s *Schedule) firstDecision(ctx context.Context, now time.Time) (due.Decision, error) {
	latest := plan.Last(s.plan, now)
	next := s.plan.Next(now)
	if latest.IsZero() && next.IsZero() {
		s.c.warn("pawl: the plan of a scheduled job has no ticks", "lock", s.name)
	}
	if s.opts.Retries > 0 {
		if err := s.requireHistory(ctx, "Retries"); err != nil {
			return due.Decision{}, err
		}
	}
	if err := s.checkZone(ctx, next); driverkit.Permanent(err) { // claim repeats the check if the backend has failed
		return due.Decision{}, err
	}
	if err := s.checkPauseAccess(ctx, next); err != nil {
		return due.Decision{}, err
	}
	var h history.History
	var earlier due.Record
	var err error
	switch s.rules.Needs(now) {
	case due.HistoryIfAtHand:
		ctx, cancel := context.WithTimeout(ctx, min(historyTimeout, time.Until(s.rules.Deadline(latest))))
		defer cancel()
		h, _ = s.store().currentHistory(ctx)
	case due.History:
		err = s.retry(ctx, latest, func() (err error) {
			h, earlier, err = s.readEvidence(ctx, latest)
			return err
		})
	}
	return s.rules.Start(now, &h, earlier), err
}

// checkPauseAccess returns ErrDenied if the node may not read the pause, which earlier releases did not need. Their
// upgrade must fail at once, and not at the tick next, when no old node is left to run it.
func (s *Schedule) checkPauseAccess(ctx context.Context, next time.Time) error {
	if time.Until(next) < time.Minute { // The tick shows it soon enough, and must not be delayed.
		return nil
	}
	read, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	_, err := s.store().read(read, plan.PausePrefix)
	if errors.Is(err, ErrDenied) {
		return s.store().pauseError(ctx, err)
	}
	return nil
}

// readEvidence returns the history, and if that is not enough the last record before the tick latest.
func (s *Schedule) readEvidence(ctx context.Context, latest time.Time) (history.History, due.Record, error) {
	read, cancel := context.WithTimeout(ctx, s.readTimeout())
	defer cancel()
	h, err := s.store().history(read)
	if err != nil && !driverkit.Permanent(err) { // A job also runs without a history.
		return h, due.Record{}, s.store().readError(ctx, err)
	}
	if !s.rules.NeedsRecord(&h) {
		return h, due.Record{}, nil
	}
	tick := latest
	for range rememberedTicks {
		tick = plan.Last(s.plan, tick.Add(-1))
		if tick.IsZero() {
			break
		}
		result, found, err := s.lookUp(ctx, tick)
		if err != nil {
			return h, due.Record{}, err
		}
		if found {
			return h, recordOf(tick, result), nil
		}
	}
	return h, due.Record{}, nil
}

// recordOf decodes the result of tickResult. Earlier releases and mutexes record no result.
func recordOf(tick time.Time, result []byte) due.Record {
	record := due.Record{Tick: tick}
	if len(result) > 0 && (json.Unmarshal(result, &record.Next) != nil || record.Next.IsZero()) {
		return due.Record{} // not of a plan that has a later tick
	}
	return record
}

// lookUp reads the record of a tick.
func (s *Schedule) lookUp(ctx context.Context, tick time.Time) (result []byte, found bool, err error) {
	t := s.entry(plan.Format(tick))
	if err := t.check(); err != nil {
		return nil, false, err
	}
	read, cancel := context.WithTimeout(ctx, s.readTimeout())
	defer cancel()
	r, err := s.store().result(read, t.name)
	switch {
	case err == nil:
		return r.Value, true, nil
	case errors.Is(err, ErrNotHeld):
		return s.lookUpHold(ctx, t)
	case errors.Is(err, errors.ErrUnsupported):
		return s.lookUpWithoutResults(ctx, t)
	}
	return nil, false, s.store().readError(ctx, err)
}

// lookUpWithoutResults is lookUp on a backend that cannot read results. Those of pawl have no Once either, and refuse
// it without a request. Only a third-party driver with Once but no driver.ResultStore has to acquire the tick.
func (s *Schedule) lookUpWithoutResults(ctx context.Context, t *target) (result []byte, found bool, err error) {
	l, err := t.obtain(ctx, modeWait)
	l.abort()
	if done, ok := errors.AsType[*driver.DoneError](err); ok {
		return done.Value, true, nil
	}
	switch {
	case heldAsMutex(err):
		return nil, true, nil
	case !errors.Is(err, errors.ErrUnsupported):
		return nil, false, err
	}
	return s.lookUpHold(ctx, t)
}

// lookUpHold is lookUp for a tick without a result. It may be running, or be recorded as a mutex.
func (s *Schedule) lookUpHold(ctx context.Context, t *target) (result []byte, found bool, err error) {
	read, cancel := context.WithTimeout(ctx, s.readTimeout())
	defer cancel()
	info, err := s.c.Inspect(holdsonly.Context(read), t.name)
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return nil, false, s.store().readError(ctx, err)
	}
	return nil, len(info.Holders) > 0, nil
}
