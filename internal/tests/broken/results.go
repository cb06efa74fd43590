package broken

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// resultHooks are the deviations in driver.ResultStore.
type resultHooks struct {
	read   func(d *proxy, ctx context.Context, name string) (driver.Result, error)
	prefix func(string) string // that is listed
	delete func(d *proxy, ctx context.Context, r driver.Result) error
	put    func(d *proxy, ctx context.Context, name string, value []byte, keep time.Duration) error
}

func (d *proxy) Result(ctx context.Context, name string) (driver.Result, error) {
	if d.hooks.results.read != nil {
		return d.hooks.results.read(d, ctx, name)
	}
	return d.Driver.Result(ctx, name)
}

func (d *proxy) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	if d.hooks.results.prefix != nil {
		prefix = d.hooks.results.prefix(prefix)
	}
	return d.Driver.ListResults(ctx, prefix)
}

func (d *proxy) DeleteResult(ctx context.Context, r driver.Result) error {
	if d.hooks.results.delete != nil {
		return d.hooks.results.delete(d, ctx, r)
	}
	return d.Driver.DeleteResult(ctx, r)
}

func (d *proxy) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if d.hooks.results.put != nil {
		return d.hooks.results.put(d, ctx, name, value, keep)
	}
	return d.Driver.PutResult(ctx, name, value, keep)
}

// deleteAnyResult deletes whatever result the name has.
func (d *proxy) deleteAnyResult(ctx context.Context, name string) error {
	r, err := d.Driver.Result(ctx, name)
	if err != nil {
		return err
	}
	return d.Driver.DeleteResult(ctx, r)
}

func withResults(h resultHooks) func() hooks { return func() hooks { return hooks{results: h} } }

var resultMutants = []Mutant{
	{
		Rule: "results/only a finished once has one", Fault: "takes a minimum hold for a result",
		hooks: withResults(resultHooks{read: func(d *proxy, ctx context.Context, name string) (driver.Result, error) {
			r, _ := d.Driver.Inspect(ctx, name)
			if len(r.Holds) > 0 && strings.HasPrefix(r.Holds[0].ID, "kept/") {
				return driver.Result{Name: name}, nil
			}
			return d.Driver.Result(ctx, name)
		}}),
	},
	{
		Rule: "results/read without a change", Fault: "deletes what it reads",
		hooks: withResults(resultHooks{read: func(d *proxy, ctx context.Context, name string) (driver.Result, error) {
			defer d.deleteAnyResult(ctx, name)
			return d.Driver.Result(ctx, name)
		}}),
	},
	{
		Rule: "results/listed by prefix", Fault: "takes the prefix for a pattern",
		hooks: withResults(resultHooks{prefix: func(p string) string { return strings.TrimSuffix(p, "*") }}),
	},
	{
		Rule: "results/deleted, next run", Fault: "deletes the tokens with the result",
		hooks: withResults(resultHooks{delete: func(d *proxy, ctx context.Context, r driver.Result) error {
			_, err := d.Driver.Result(ctx, r.Name)
			if err == nil {
				d.Wipe()
			}
			return err
		}}),
	},
	{
		Rule: "results/deleted, next run", Fault: "reports success for a result that is gone",
		hooks: withResults(resultHooks{delete: func(d *proxy, ctx context.Context, r driver.Result) error {
			d.Driver.DeleteResult(ctx, r)
			return nil
		}}),
	},
	{
		Rule: "results/exactly that one is deleted", Fault: "compares only the value",
		hooks: withResults(resultHooks{delete: func(d *proxy, ctx context.Context, r driver.Result) error {
			stored, _ := d.Driver.Result(ctx, r.Name)
			if r.Version != "" && string(stored.Value) == string(r.Value) {
				r = stored
			}
			return d.Driver.DeleteResult(ctx, r)
		}}),
	},
	{
		Rule: "results/exactly that one is deleted", Fault: "deletes a running hold",
		hooks: withResults(resultHooks{delete: func(d *proxy, ctx context.Context, r driver.Result) error {
			d.evict(r.Name)
			return d.Driver.DeleteResult(ctx, r)
		}}),
	},
	{
		Rule: "results/the greatest value stays", Fault: "compares without regard to case",
		hooks: withResults(resultHooks{
			put: func(d *proxy, ctx context.Context, name string, value []byte, keep time.Duration) error {
				stored, _ := d.Driver.Result(ctx, name)
				if strings.ToLower(string(stored.Value)) > strings.ToLower(string(value)) {
					return nil
				}
				d.deleteAnyResult(ctx, name)
				return d.Driver.PutResult(ctx, name, value, keep)
			}}),
	},
	{
		Rule: "results/the greatest value stays", Fault: "keeps the expiry of the result that it replaces",
		hooks: withResults(resultHooks{
			put: func(d *proxy, ctx context.Context, name string, value []byte, keep time.Duration) error {
				if stored, err := d.Driver.Result(ctx, name); err == nil && keep > 0 {
					keep = stored.Remaining
				}
				return d.Driver.PutResult(ctx, name, value, keep)
			}}),
	},
	{
		Rule: "results/concurrent puts", Fault: "compares first and writes a moment later",
		hooks: withResults(resultHooks{
			put: func(d *proxy, ctx context.Context, name string, value []byte, keep time.Duration) error {
				stored, _ := d.Driver.Result(ctx, name)
				if string(stored.Value) > string(value) {
					return nil
				}
				time.Sleep(time.Duration(256-int(value[len(value)-1])) * time.Millisecond) // smaller values are slower
				d.deleteAnyResult(ctx, name)
				return d.Driver.PutResult(ctx, name, value, keep)
			}}),
	},
	{
		Rule: "results/a hold is not replaced", Fault: "overwrites a hold",
		hooks: withResults(resultHooks{
			put: func(d *proxy, ctx context.Context, name string, value []byte, keep time.Duration) error {
				d.evict(name)
				return d.Driver.PutResult(ctx, name, value, keep)
			}}),
	},
	{
		Rule: "results/gone when it has expired", Fault: "never shortens a result",
		hooks: withResults(resultHooks{
			put: func(d *proxy, ctx context.Context, name string, value []byte, keep time.Duration) error {
				stored, err := d.Driver.Result(ctx, name)
				if !errors.Is(err, driver.ErrNotHeld) {
					keep = max(keep, stored.Remaining)
				}
				return d.Driver.PutResult(ctx, name, value, keep)
			}}),
	},
}
