package main

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl"
)

func init() {
	ops["run-tick"] = runTick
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
