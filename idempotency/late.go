package idempotency

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/pawl-lock/pawl"
)

// This file handles a status that is written after the middleware has returned, as echo does with a handler's error.
// By then the handler's silence has been recorded as 200. That record stays, since a retry would run the handler again
// while it is missing. The status gets a record of its own.

// lateName returns the name of the Once with the late status of a silent run. It is a stored format.
func lateName(req *request, run string) string { return req.name + ":" + run }

// lateStatus corrects the record of a silent run if the status of out shows that it has failed.
func (h *handler) lateStatus(req *request, run string, out *recorder) {
	if out.status < http.StatusBadRequest {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(req.original.Context()), wait)
	defer cancel()
	var err error
	if out.invitesRetry() {
		err = h.deleteRecord(ctx, req, run)
	} else {
		_, err = pawl.Once(ctx, h.locks, lateName(req, run), h.opts.Window, func(context.Context) (int, error) { return out.status, nil })
	}

	log := h.locks.Logger().With("name", req.name, "status", out.status)
	const cause = "idempotency: an error was written after the middleware had returned"
	const advice = "handle errors inside the middleware, as in docs/recipes.md"
	if err != nil {
		log.Error(cause+", and a retry may get 200; "+advice, "error", err)
		return
	}
	log.Warn(cause + ", and a concurrent retry may have got 200; " + advice)
}

// replaySilence responds to the retry of a silent run: with its late status if it has one.
func (h *handler) replaySilence(w http.ResponseWriter, req *request, stored record) {
	ctx, cancel := context.WithTimeout(req.original.Context(), wait)
	defer cancel()
	info, err := h.locks.Inspect(ctx, lateName(req, stored.SilentRun))
	var status int
	switch {
	case err != nil && !errors.Is(err, errors.ErrUnsupported):
		h.refuse(w, req, err)
	case info.Result != nil && json.Unmarshal(info.Result.Value, &status) == nil && status >= http.StatusBadRequest && status <= 999:
		markReplay(w)
		failedLate(status).send(w)
	default:
		stored.replay(w)
	}
}

// deleteRecord deletes the record of req, unless another run has stored it.
func (h *handler) deleteRecord(ctx context.Context, req *request, run string) error {
	info, err := h.locks.Inspect(ctx, req.name)
	if err != nil || info.Result == nil {
		return err
	}
	var stored record
	if err := json.Unmarshal(info.Result.Value, &stored); err != nil {
		return err
	}
	if stored.SilentRun != run {
		return nil
	}
	err = h.locks.DeleteResult(ctx, req.name, info.Result.ID, nil)
	if errors.Is(err, pawl.ErrNotHeld) {
		return nil
	}
	return err
}
