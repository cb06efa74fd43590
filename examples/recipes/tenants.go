package recipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/record"
)

// Invoice names one version of the invoice of a tenant for a period.
type Invoice struct {
	Tenant, Period string
	Revision       int
}

// Billing is what the application supplies.
type Billing struct {
	Plan    pawl.Plan
	DB      *sql.DB // has the invoices and Records. The locks may be elsewhere
	Records record.Table

	Tenants   func(context.Context) ([]string, error) // including those that are switched off
	Zone      *time.Location                          // of the periods. The nodes may have other zones
	Period    func(tick time.Time) string             // names the last period that has ended at tick, such as "2030-01"
	Revisions map[string]int                          // of the periods that were redone

	// Write stores the invoice through tx. It replaces an earlier revision, and leaves a later one as it is.
	Write func(ctx context.Context, tx *sql.Tx, invoice Invoice) error
}

// InvoiceTenants runs a job for each tenant, five at a time. It blocks until ctx ends.
// It stops the job of a tenant that is no longer listed, but deletes nothing: the list may be wrong.
func InvoiceTenants(ctx context.Context, locks *pawl.Client, b Billing) error {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	run := func(ctx context.Context, tenant string) {
		job, bill := b.job(locks, tenant)
		if err := job.Run(ctx, bill); err != nil && ctx.Err() == nil {
			fail(err)
		}
	}

	running := map[string]context.CancelFunc{}
	for ctx.Err() == nil {
		tenants, err := b.Tenants(ctx)
		if err != nil {
			slog.Warn("cannot list the tenants", "err", err)
			tenants = slices.Collect(maps.Keys(running))
		}
		for _, tenant := range tenants {
			if running[tenant] == nil {
				ctx, stop := context.WithCancel(ctx)
				running[tenant] = stop
				jobs.Go(func() { run(ctx, tenant) })
			}
		}
		for tenant, stop := range running {
			if !slices.Contains(tenants, tenant) {
				stop()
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

// job returns the schedule of a tenant, and its function.
func (b Billing) job(locks *pawl.Client, tenant string) (*pawl.Schedule, func(context.Context) error) {
	// An invoice may take an hour. The job's MaxHold includes the wait for a permit.
	permits := locks.With(pawl.Options{MaxHold: time.Hour}).Semaphore("invoice-runs", 5)
	job := locks.With(pawl.Options{MaxHold: 24 * time.Hour}).ScheduleOn("invoice:"+tenant, b.Plan)

	// A crash uses an attempt of every run on that node, also of those that wait for a permit.
	job = job.With(pawl.ScheduleOptions{Attempts: 10, Retries: 14})
	return job, func(ctx context.Context) error {
		err := permits.Do(ctx, func(ctx context.Context) error { return b.bill(ctx, locks, tenant) })
		var lost *pawl.LostError
		if errors.As(err, &lost) && lost.Reason == pawl.TooLong {
			panic(err) // An error would be retried, and hang again. The schedule recovers a panic, and fails the tick.
		}
		return err
	}
}

// bill writes the invoice for the period of the tick, unless that revision is written already.
func (b Billing) bill(ctx context.Context, locks *pawl.Client, tenant string) error {
	job, err := locks.Job(ctx, "invoice:"+tenant)
	if err != nil {
		return err
	}
	if job.Pause != nil {
		return errors.New("the job was paused while this run waited for a permit")
	}

	period := b.Period(pawl.Tick(ctx).In(b.Zone))
	invoice := Invoice{Tenant: tenant, Period: period, Revision: b.Revisions[period]}
	key := fmt.Sprintf("invoice:%s:%s:%d", tenant, period, invoice.Revision)
	const window = 100 * 365 * 24 * time.Hour // An outstanding tick can be rerun at any time.
	write := func(ctx context.Context, tx *sql.Tx) (bool, error) { return true, b.Write(ctx, tx, invoice) }
	_, err = record.OnceInTx(ctx, nil, b.DB, b.Records, key, window, write) // nil: the job has a lock
	return err
}

// SwitchTenant switches the job of a tenant off or on. It leaves the pause of an operator as it is, and cannot switch
// the tenant off meanwhile: the end of that pause would switch it on.
func SwitchTenant(ctx context.Context, locks *pawl.Client, tenant string, on bool) error {
	const by = "tenant settings"
	job, err := locks.Job(ctx, "invoice:"+tenant)
	switch {
	case err != nil:
		return err
	case !on && job.Pause == nil:
		return locks.PauseJob(ctx, job.Name, by, "the tenant is switched off")
	case !on && job.Pause.By != by:
		return fmt.Errorf("%s is paused by %s: switch the tenant off when that has ended", job.Name, job.Pause.By)
	case on && job.Pause != nil && job.Pause.By == by:
		return locks.ResumeJob(ctx, job.Name)
	}
	return nil
}

// RemoveTenant deletes the job of a tenant that is gone for good, unless it has a tick to bill. Call it when the nodes
// have stopped that job, a minute after the tenant has left the list.
func RemoveTenant(ctx context.Context, locks *pawl.Client, tenant string) error {
	job, err := locks.Job(ctx, "invoice:"+tenant)
	if err != nil {
		return err
	}
	unbilled := func(r pawl.JobRun) bool { return r.Outstanding || r.RerunRequested || !r.NextAttempt.IsZero() }
	isDue := job.Pause == nil && !job.Next.IsZero() && job.Next.Before(time.Now())
	if isDue || job.Running != nil || job.Ticks.Dropped > 0 || slices.ContainsFunc(job.RerunnableTicks(), unbilled) {
		return fmt.Errorf("%s has a tick to bill: list the tenant until that is done", job.Name)
	}
	return locks.DeleteJob(ctx, job.Name)
}
