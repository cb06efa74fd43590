package idempotency

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/pawl-lock/pawl"
)

// This file handles a status that is written after the middleware has returned, as echo does with a handler's error.
// By then the handler's silence has been recorded as 200.

// lateStatus deletes the record of a silent run if status shows that it has failed.
func (h *handler) lateStatus(req *request, run string, status int) {
	if status < http.StatusBadRequest {
		return
	}
	log := h.locks.Logger().With("name", req.name, "status", status)
	const cause = "idempotency: an error was written after the middleware had returned"
	const advice = "handle errors inside the middleware, as in docs/recipes.md"
	if err := h.deleteRecord(req, run); err != nil {
		log.Error(cause+", and a retry may get 200; "+advice, "error", err)
		return
	}
	log.Warn(cause + ", and a concurrent retry may have got 200; " + advice)
}

// deleteRecord deletes the record of req, unless another run has stored it.
func (h *handler) deleteRecord(req *request, run string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(req.original.Context()), wait)
	defer cancel()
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
