package main

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
)

func init() {
	ops["run-tick"] = runTick
	ops["call"] = call
	ops["pause"] = func(ctx context.Context, q request) (response, error) {
		return response{}, locks.PauseJob(ctx, q.Name, "", "")
	}
	ops["resume"] = func(ctx context.Context, q request) (response, error) {
		return response{}, locks.ResumeJob(ctx, q.Name)
	}
	ops["rerun"] = func(ctx context.Context, q request) (response, error) {
		return response{}, locks.RerunJob(ctx, q.Name, time.Now().Truncate(quarter), int(q.Token))
	}
}

// runTick is one call for the job of node, which may retry it. It returns why it has not run the tick.
func runTick(ctx context.Context, q request) (r response, err error) {
	job := locks.Schedule(q.Name, quarter).With(pawl.ScheduleOptions{Retries: 1})
	err = job.RunTick(ctx, time.Now().Truncate(quarter), time.Minute, func(context.Context) error {
		r.Ran = true
		return errors.New("no paper")
	})
	if refusal, ok := errors.AsType[*pawl.TickError](err); ok {
		return response{Value: refusal.Reason}, nil
	}
	if r.Ran {
		return r, nil
	}
	return r, err
}

// call is one call for the tick q.Token of the cron expression q.Value, on a node that is q.Permits hours east of UTC.
// If q.Kind is "interrupt", a shutdown ends the run. It returns why it has not run the tick.
func call(ctx context.Context, q request) (r response, err error) {
	p, err := cronlock.Parse(q.Value)
	if err != nil {
		return r, err
	}
	ctx, shutDown := context.WithCancel(ctx)
	defer shutDown()
	tick := time.Unix(q.Token, 0).In(time.FixedZone("", q.Permits*3600))
	err = locks.ScheduleOn(q.Name, p).RunTick(ctx, tick, time.Minute, func(ctx context.Context) error {
		r.Ran = true
		if q.Kind == "interrupt" {
			shutDown()
			return context.Canceled
		}
		return nil
	})
	refusal, refused := errors.AsType[*pawl.TickError](err)
	switch {
	case refused:
		return response{Value: refusal.Reason}, nil
	case errors.Is(err, pawl.ErrInvalid):
		return response{Value: "invalid: " + err.Error()}, nil
	case r.Ran && errors.Is(err, context.Canceled):
		return r, nil
	}
	return r, err
}
