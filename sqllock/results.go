package sqllock

import (
	"cmp"
	"context"
	"iter"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// This file implements driver.ResultStore: it reads, lists, deletes and stores the results of a Once.

var _ driver.ResultStore = (*Driver)(nil)

// Result returns the stored result of a Once, or [driver.ErrNotHeld].
func (d *Driver) Result(ctx context.Context, name string) (driver.Result, error) {
	var out driver.Result
	r := d.newRequest(name, func(s *step, rec *record) (err error) {
		out, err = rec.Result(s.Moment, name)
		return err
	})
	r.readOnly = true
	if err := d.do(ctx, "read a result", statementTimeout, r); err != nil {
		return driver.Result{}, err // The step may still write to out.
	}
	return out, nil
}

// resultPage is smaller than listPage, because results may be large.
const resultPage = 64

// ListResults reads the results whose names begin with prefix, in pages. It uses no connection while the caller handles
// one.
func (d *Driver) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return func(yield func(driver.Result, error) bool) {
		const what = "list results"
		prefix := d.storedName(prefix)
		from := []byte(prefix[:min(len(prefix), maxPlainKey)]) // Long names are ordered only by their beginning.
		var unread error
		for end := prefixEnd(from); from != nil; {
			var page *snapshot
			var next []byte
			err := d.withConn(ctx, what, statementTimeout, func(ctx context.Context, c *conn) (err error) {
				page, next, err = c.page(ctx, "list_results", from, end, resultPage)
				return err
			})
			if err != nil {
				yield(driver.Result{}, err)
				return
			}
			callctx.ReportProgress(ctx)

			for _, r := range page.order {
				if !strings.HasPrefix(r.Name, prefix) {
					continue
				}
				if r.err != nil {
					unread = cmp.Or(unread, d.wrap(what, r.err))
					continue
				}
				out, err := r.Result(page.Moment, strings.TrimPrefix(r.Name, d.opts.Prefix))
				if err == nil && !yield(out, nil) {
					return
				}
			}
			from = next
		}

		if unread != nil {
			yield(driver.Result{}, driverkit.Incomplete(unread))
		}
	}
}

// DeleteResult removes exactly r, or returns [driver.ErrNotHeld]. The row stays, with its last token.
func (d *Driver) DeleteResult(ctx context.Context, r driver.Result) error {
	return d.do(ctx, "delete a result", statementTimeout, d.newRequest(r.Name, func(s *step, rec *record) error {
		return rec.DeleteResult(s.Step, r.Version)
	}))
}

// PutResult stores value as the result of name, unless the stored result is greater.
func (d *Driver) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if err := driverkit.CheckPut(name, keep); err != nil {
		return err
	}
	return d.do(ctx, "store a result", statementTimeout, d.newRequest(name, func(s *step, rec *record) error {
		return rec.PutResult(s.Step, name, value, keep)
	}))
}
