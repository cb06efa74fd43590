package s3lock

import (
	"context"
	"iter"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file has the methods that package records implements. They are declared here because the reference page does not
// show the methods of an embedded type from another package.

// Enter implements [driver.Driver]. It sends no request.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	return d.core.Enter(ctx, r)
}

// Renew implements [driver.Driver]. It sends one write for each name.
func (d *Driver) Renew(ctx context.Context, holds []driver.Hold) []error {
	return d.core.Renew(ctx, holds)
}

// Release implements [driver.Driver]. The object stays, with the last token, until cleanup deletes it.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	return d.core.Release(ctx, h, end)
}

// Attach implements [driver.Attacher].
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	return d.core.Attach(ctx, r)
}

// Resize implements [driver.Resizer].
func (d *Driver) Resize(ctx context.Context, name string, limit int) error {
	return d.core.Resize(ctx, name, limit)
}

// Raise implements [driver.Raiser]. Cleanup keeps the object until the server's clock has passed the token.
func (d *Driver) Raise(ctx context.Context, h driver.Hold, token int64) error {
	return d.core.Raise(ctx, h, token)
}

// Inspect implements [driver.Inspector].
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	return d.core.Inspect(ctx, name)
}

// List implements [driver.Inspector]. It leaves out objects that it does not understand: Inspect reports those.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return d.core.List(ctx, prefix)
}

// Result implements [driver.ResultStore].
func (d *Driver) Result(ctx context.Context, name string) (driver.Result, error) {
	return d.core.Result(ctx, name)
}

// ListResults implements [driver.ResultStore]. It leaves out objects that it does not understand: Result reports those.
func (d *Driver) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return d.core.ListResults(ctx, prefix)
}

// PutResult implements [driver.ResultStore]. If cleanup is deleting the object, it waits for that.
func (d *Driver) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	return d.core.PutResult(ctx, name, value, keep)
}

// DeleteResult implements [driver.ResultStore]. The object stays, with the last token, until cleanup deletes it.
func (d *Driver) DeleteResult(ctx context.Context, result driver.Result) error {
	return d.core.DeleteResult(ctx, result)
}

// Limits implements [driver.Limiter].
func (d *Driver) Limits() driver.Limits { return d.core.Limits() }

// Findings returns those checks of [Driver.Examine] that are not specific to S3. It sends one read.
func (d *Driver) Findings(ctx context.Context) []driver.Finding { return d.core.Findings(ctx) }

// Sweep deletes the objects under the driver's prefix that have been unused for [Options.Retention], and returns how
// many. The driver calls it periodically. It deletes nothing if [Options.Skew] is negative.
//
// An object with a hold that was never released is deleted only by a later Sweep of the same driver, once that has
// observed the hold expire.
func (d *Driver) Sweep(ctx context.Context) (deleted int, err error) { return d.core.Sweep(ctx) }
