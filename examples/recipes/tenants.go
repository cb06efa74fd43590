package recipes

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
)

// InvoiceTenants runs a job for each name that list returns, five at a time. It blocks until ctx ends.
// list must include the tenants that are switched off: the job of a tenant that it leaves out is deleted.
func InvoiceTenants(ctx context.Context, locks *pawl.Client, plan pawl.Plan,
	list func(context.Context) ([]string, error), invoice func(ctx context.Context, tenant string) error) error {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	errRemoved := errors.New("the tenant was removed")
	run := func(ctx context.Context, tenant string) {
		err := invoiceTenant(ctx, locks, plan, tenant, invoice)
		if errors.Is(err, errRemoved) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer cancel()
			locks.DeleteJob(ctx, "invoice:"+tenant) // If this fails on every node, the job is overdue for a week.
		} else if err != nil {
			fail(err)
		}
	}

	running := map[string]context.CancelCauseFunc{}
	for ctx.Err() == nil {
		tenants, err := list(ctx)
		if err != nil {
			slog.Warn("cannot list the tenants", "err", err)
			tenants = slices.Collect(maps.Keys(running))
		}
		for _, tenant := range tenants {
			if running[tenant] == nil {
				ctx, stop := context.WithCancelCause(ctx)
				running[tenant] = stop
				jobs.Go(func() { run(ctx, tenant) })
			}
		}
		for tenant, stop := range running {
			if !slices.Contains(tenants, tenant) {
				stop(errRemoved)
				delete(running, tenant)
			}
		}

		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
		}
	}
	return context.Cause(ctx)
}

func invoiceTenant(ctx context.Context, locks *pawl.Client, plan pawl.Plan, tenant string,
	invoice func(ctx context.Context, tenant string) error) error {
	// MaxHold is on the permit and not on the job, so the wait for a permit does not count.
	permits := locks.With(pawl.Options{MaxHold: time.Hour}).Semaphore("invoice-runs", 5)

	// A crash uses an attempt of every run on that node, also of those that wait for a permit.
	job := locks.ScheduleOn("invoice:"+tenant, plan).With(pawl.ScheduleOptions{Attempts: 10, Retries: 3})
	return job.Run(ctx, func(ctx context.Context) error {
		return permits.Do(ctx, func(ctx context.Context) error { return invoice(ctx, tenant) })
	})
}

// SwitchTenant switches the job of a tenant off or on. It leaves the pause of an operator as it is.
func SwitchTenant(ctx context.Context, locks *pawl.Client, tenant string, on bool) error {
	const by = "tenant settings"
	job, err := locks.Job(ctx, "invoice:"+tenant)
	switch {
	case err != nil:
		return err
	case !on && job.Pause == nil:
		return locks.PauseJob(ctx, job.Name, by, "the tenant is switched off")
	case on && job.Pause != nil && job.Pause.By == by:
		return locks.ResumeJob(ctx, job.Name)
	}
	return nil
}
