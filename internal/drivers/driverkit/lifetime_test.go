package driverkit

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// A call that Close cuts short may have had its effect. Only one that begins afterwards surely had none.
func TestBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLifetime(t.Context())
		short, stop := l.WithTimeout(t.Context(), time.Second)
		defer stop()
		long, stop := l.WithTimeout(t.Context(), time.Hour)
		defer stop()
		<-short.Done()
		if !l.End() || l.End() {
			t.Error("End does not tell the first call from the second")
		}
		<-long.Done()
		late, stop := l.WithTimeout(t.Context(), time.Hour)
		defer stop()
		for ctx, want := range map[context.Context]error{short: context.DeadlineExceeded, long: ErrInterrupted,
			late: ErrClosed} {
			if err := context.Cause(ctx); !errors.Is(err, want) || errors.Is(err, driver.ErrNotDone) != (ctx == late) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

func TestRelayEndsWithLife(t *testing.T) {
	l, changes, stops := NewLifetime(t.Context()), make(chan struct{}, 1), 0
	ticks, _ := l.Relay(t.Context(), changes, func() { stops++ })
	task.Wake(changes)
	<-ticks
	l.End()
	l.Wait()
	_, open := <-ticks
	if _, err := l.Relay(t.Context(), changes, func() { stops++ }); open || err != ErrClosed || stops != 2 {
		t.Errorf("open: %v, a later one: %v, stopped: %d of 2", open, err, stops)
	}
}

func TestLifetimeEndsOnlyCallsInFlightAndKeepsNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, endParent := context.WithCancel(t.Context())
		l := NewLifetime(parent)
		near, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var inFlight []context.Context
		for _, caller := range []context.Context{near, t.Context()} {
			call, stop := l.WithTimeout(caller, time.Hour)
			defer stop()
			inFlight = append(inFlight, call)
			finished, finish := l.WithTimeout(caller, time.Hour)
			finish()
			if finished.Err() == nil {
				t.Error("the context of a finished call has not ended")
			}
		}
		if len(l.calls) != len(inFlight) {
			t.Errorf("it keeps %d calls, want %d", len(l.calls), len(inFlight))
		}
		endParent()
		synctest.Wait()
		for _, call := range inFlight {
			if err := context.Cause(call); err != ErrInterrupted {
				t.Errorf("got %v, want %v", err, ErrInterrupted)
			}
		}
	})
}
