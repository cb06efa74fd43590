package differential

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// release ends the hold of q through the driver with the index by. h is how the driver is told which hold that is.
func (r *run) release(ctx context.Context, by int, q *request, h driver.Hold, end driver.End) *Difference {
	sent := driver.Now()
	err := r.Drivers[by].Release(ctx, h, end)
	r.record(err, "driver %d releases %v (token %d, last token %d, keep %v)", by, q, h.Token, end.Last, end.Keep)
	d := compare("Release", err, r.model.Release(frozen, q.modelHold(), end))
	if d != nil || err != nil {
		return d
	}
	q.status = ended
	q.lastToken = max(q.lastToken, end.Last)
	q.validUntil = 0
	if end.Keep > 0 {
		q.validUntil = sent.Add(end.Keep)
	}
	return nil
}

// inspect compares the holds that the driver with the index by shows with the model's, and returns them by ID. It
// returns nil if the driver cannot inspect.
func (r *run) inspect(ctx context.Context, by int) (map[string]driver.HeldBy, *Difference) {
	inspector, ok := r.Drivers[by].(driver.Inspector)
	if !ok {
		return nil, nil
	}
	record, err := inspector.Inspect(ctx, r.name)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}
	r.record(err, "driver %d inspects (%d holds, limit %d)", by, len(record.Holds), record.Limit)
	if err != nil {
		return nil, compare("Inspect", err, nil)
	}
	shown := map[string]driver.HeldBy{}
	for _, h := range record.Holds {
		shown[h.ID] = h
	}
	for _, q := range r.with(holding) {
		switch h, ok := shown[q.ID]; {
		case !ok:
			return nil, differs("Inspect does not show a hold")
		case h.Kind.Family() != q.Kind.Family(), h.Permits != q.Permits, h.Token != 0 && h.Token != q.Token:
			return nil, differs("Inspect shows a hold with another kind, number of permits or token")
		case q.Kind == driver.Permits && record.Limit != r.model.Limit:
			return nil, differs("Inspect shows a limit of %d, and the model %d", record.Limit, r.model.Limit)
		}
	}
	// Some backends show a waiter that may acquire as a holder. A minimum hold may have any ID.
	others := maps.Clone(shown)
	for _, q := range r.with(holding, queued) {
		delete(others, q.ID)
	}
	kept := slices.ContainsFunc(r.model.Holds, func(h state.Hold) bool { return h.IsKept() && h.Kind != driver.Once })
	if len(others) > 1 || len(others) == 1 && !kept {
		return nil, differs("Inspect shows a hold that the model does not have")
	}
	return shown, r.compareResult(ctx, by)
}

// compareResult compares the result that the driver with the index by shows with the model's.
func (r *run) compareResult(ctx context.Context, by int) *Difference {
	store, ok := r.Drivers[by].(driver.ResultStore)
	if !ok {
		return nil
	}
	got, err := store.Result(ctx, r.name)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	r.record(err, "driver %d reads the result (%q)", by, got.Value)
	want, wantErr := r.model.Result(frozen.Moment, r.name)
	if err == nil && wantErr == nil && string(got.Value) != string(want.Value) {
		return differs("Result returned %q, and the model %q", got.Value, want.Value)
	}
	return compare("Result", err, wantErr)
}
