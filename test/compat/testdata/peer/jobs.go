package main

import (
	"context"
	"os"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
)

// once runs a function that returns q.Value. If q.Kind names a file, the function creates it and then blocks until it
// is deleted.
func once(ctx context.Context, q request) (r response, err error) {
	r.Value, err = pawl.Once(ctx, locks, q.Name, time.Hour, func(ctx context.Context) (string, error) {
		r.Ran = true
		if q.Kind == "" {
			return q.Value, nil
		}
		if err := os.WriteFile(q.Kind, nil, 0o600); err != nil {
			return "", err
		}
		for _, err := os.Stat(q.Kind); err == nil && ctx.Err() == nil; _, err = os.Stat(q.Kind) {
			time.Sleep(5 * time.Millisecond)
		}
		return q.Value, ctx.Err()
	})
	return r, err
}

// hourly is a plan with a tick each hour, from its value on.
type hourly time.Time

func (p hourly) Next(t time.Time) time.Time {
	next := time.Time(p)
	for !next.After(t) {
		next = next.Add(time.Hour)
	}
	return next
}

// cronTick is tick for a job of package cronlock.
func cronTick(_ context.Context, q request) (r response, err error) {
	job := cronlock.Job{Locks: locks, Name: q.Name, Plan: hourly(time.Unix(q.Token, 0)), OnError: func(e error) { err = e }}
	job.Wrap()(cron.FuncJob(func() { r.Ran = true })).Run()
	return r, err
}
