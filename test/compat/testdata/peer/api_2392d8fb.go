package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl"
)

func init() { ops["serve-job"] = serveJob }

// serveJob is, for q.Wait, a node of a job with the period q.TTL, and an operator who requests every rerun. The first attempt
// of every other tick fails. It returns a line with the tick and the attempt of each success.
func serveJob(ctx context.Context, q request) (r response, err error) {
	period := q.TTL
	ctx, cancel := context.WithTimeout(ctx, q.Wait)
	defer cancel()
	go func() {
		for ; ctx.Err() == nil; time.Sleep(period / 2) {
			job, _ := locks.Job(ctx, q.Name)
			for _, tick := range job.RerunnableTicks() {
				locks.RerunJob(ctx, q.Name, tick.Tick, tick.Attempt)
			}
		}
	}()

	err = locks.Schedule(q.Name, period).Run(ctx, func(ctx context.Context) error {
		job, err := locks.Job(ctx, q.Name)
		tick := pawl.Tick(ctx).UnixMilli() / period.Milliseconds()
		if err != nil || job.Running == nil || job.Running.Attempt == 1 && tick%2 == 0 {
			return errors.New("no paper")
		}
		r.Value += fmt.Sprintln(tick, job.Running.Attempt)
		return nil
	})
	if ctx.Err() != nil {
		return r, nil
	}
	return r, err
}
