package differential

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

// operation is one kind of step.
type operation struct {
	name   string
	weight int                   // how often it is drawn. With 1, only half of the programs use it
	needs  driver.Kind           // a backend without this kind is spared the operation; 0: none
	draw   func(*generator) Step // chooses the arguments

	// run applies a step to the backend and to the model, records it in the log, and compares the responses.
	run func(context.Context, *run, Step) *Difference
}

func operationOf(name string) *operation {
	i := slices.IndexFunc(operations, func(op operation) bool { return op.name == name })
	if i < 0 {
		return nil
	}
	return &operations[i]
}

var operations = []operation{
	{
		name: "acquire", weight: 6,
		draw: func(g *generator) Step {
			s := Step{Driver: g.driver(), Kind: oneOf(g, g.kinds...), Tokens: g.tokens(), Wait: g.waits && g.oneIn(2)}
			if s.Kind == driver.Permits {
				s.Limit = g.limit()
				s.Permits = 1 + g.IntN(min(s.Limit, 2))
			}
			return s
		},
		run: func(ctx context.Context, r *run, s Step) *Difference { return r.enter(ctx, s) },
	},
	{
		name: "poll", weight: 2,
		draw: func(g *generator) Step { return Step{Pick: g.pick(), Tokens: g.tokens()} },
		run: func(ctx context.Context, r *run, s Step) *Difference {
			q := pick(s.Pick, r.with(queued))
			if q == nil {
				return nil
			}
			return r.try(ctx, q, max(s.Tokens, 1))
		},
	},
	{
		name: "leave", weight: 1,
		draw: func(g *generator) Step { return Step{Pick: g.pick()} },
		run: func(ctx context.Context, r *run, s Step) *Difference {
			q := pick(s.Pick, r.with(queued))
			if q == nil {
				return nil
			}
			return r.leave(ctx, q)
		},
	},
	{
		name: "release", weight: 5,
		draw: func(g *generator) Step {
			return Step{Driver: g.driver(), Pick: g.pick(), Tokens: g.tokens(), Keep: g.keeps && g.oneIn(4),
				ByID: g.oneIn(4)}
		},
		run: func(ctx context.Context, r *run, s Step) *Difference {
			q := r.pickHold(s)
			if q == nil {
				return nil
			}
			var end driver.End
			if q.Token != 0 {
				end.Last = q.Token + int64(min(max(s.Tokens, 1), q.span)) - 1
			}
			if s.Keep && !q.Kind.Shared() {
				end.Keep = r.TTL
				end.Value = []byte(q.String())
			}
			h := q.Hold
			if s.ByID {
				h.Token = 0
			}
			return r.release(ctx, s.Driver, q, h, end)
		},
	},
	{
		name: "renew", weight: 2, // all holds of a driver in one batch, also those that have ended
		draw: func(g *generator) Step { return Step{Driver: g.driver()} },
		run: func(ctx context.Context, r *run, s Step) *Difference {
			batch := slices.DeleteFunc(r.with(holding, ended), func(q *request) bool { return q.driver != s.Driver })
			if len(batch) == 0 {
				return nil
			}
			var holds []driver.Hold
			for _, q := range batch {
				holds = append(holds, q.Hold)
			}
			errs := r.Drivers[s.Driver].Renew(ctx, holds)
			if len(errs) != len(holds) {
				return differs("Renew did not return one error for each hold")
			}
			var first *Difference
			for i, q := range batch {
				r.record(errs[i], "driver %d renews %v", s.Driver, q)
				first = cmp.Or(first, compareExclusive("Renew", errs[i], r.model.Renew(frozen, q.modelHold())))
			}
			return first
		},
	},
	{
		name: "attach", weight: 1,
		draw: func(g *generator) Step { return Step{Driver: g.driver(), Pick: g.pick()} },
		run: func(ctx context.Context, r *run, s Step) *Difference {
			attacher, ok := r.Drivers[s.Driver].(driver.Attacher)
			q := r.pickHold(s)
			if !ok || q == nil {
				return nil
			}
			g, err := attacher.Attach(ctx, q.Request)
			if errors.Is(err, errors.ErrUnsupported) {
				return nil
			}
			r.record(err, "driver %d attaches %v", s.Driver, q)
			if d := compareExclusive("Attach", err, r.model.Renew(frozen, q.modelHold())); d != nil || err != nil {
				return d
			}
			q.driver = s.Driver
			if g.Token != q.Token {
				return differs("Attach returned another token than that of the hold")
			}
			return nil
		},
	},
	{
		name: "raise", weight: 1,
		draw: func(g *generator) Step { return Step{Pick: g.pick(), Tokens: g.tokens()} },
		run: func(ctx context.Context, r *run, s Step) *Difference {
			q := r.pickHold(s)
			if q == nil || q.Token == 0 {
				return nil
			}
			raiser, ok := r.Drivers[q.driver].(driver.Raiser)
			if !ok {
				return nil
			}
			token := q.Token + int64(s.Tokens)
			err := raiser.Raise(ctx, q.Hold, token)
			if errors.Is(err, errors.ErrUnsupported) {
				return nil
			}
			r.record(err, "%v raises the token to %d", q, token)
			if err == nil {
				q.lastToken = max(q.lastToken, token)
			}
			return compare("Raise", err, r.model.Raise(frozen, q.modelHold(), 0))
		},
	},
	{
		name: "resize", weight: 1, needs: driver.Permits,
		draw: func(g *generator) Step { return Step{Driver: g.driver(), Limit: 1 + g.IntN(4)} },
		run: func(ctx context.Context, r *run, s Step) *Difference {
			resizer, ok := r.Drivers[s.Driver].(driver.Resizer)
			// Some backends admit a waiter before its next Try, and so by a limit that the model no longer has.
			if !ok || len(r.with(queued)) > 0 {
				return nil
			}
			err := resizer.Resize(ctx, r.name, s.Limit)
			if errors.Is(err, errors.ErrUnsupported) {
				return nil
			}
			r.record(err, "driver %d resizes to %d", s.Driver, s.Limit)
			return compare("Resize", err, r.model.Resize(frozen, s.Limit))
		},
	},
	{
		name: "inspect", weight: 1,
		draw: func(g *generator) Step { return Step{Driver: g.driver()} },
		run: func(ctx context.Context, r *run, s Step) *Difference {
			_, d := r.inspect(ctx, s.Driver)
			return d
		},
	},
	{
		name: "force-release", weight: 1,
		draw: func(g *generator) Step { return Step{Driver: g.driver(), Pick: g.pick()} },
		run: func(ctx context.Context, r *run, s Step) *Difference {
			q := pick(s.Pick, r.with(holding))
			if q == nil {
				return nil
			}
			shown, d := r.inspect(ctx, s.Driver)
			if d != nil || shown == nil {
				return d
			}
			return r.release(ctx, s.Driver, q, shown[q.ID].Hold, driver.End{})
		},
	},
}
