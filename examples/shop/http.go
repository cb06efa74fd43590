package main

import (
	"context"
	"encoding/json/v2"
	"errors"
	"log/slog"
	"net/http"
	"regexp"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

const requestTimeout = 10 * time.Second

var validID = regexp.MustCompile(`^[\w-]{1,64}$`).MatchString

func (s *shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("PUT /orders/{buyer}", endpoint(s.putOrder)) // The path stands in for a login.
	mux.Handle("DELETE /orders/{buyer}", endpoint(s.deleteOrder))
	mux.Handle("POST /payments", endpoint(s.postPayment))
	mux.Handle("GET /stock", endpoint(s.getStock))
	return mux
}

func (s *shop) putOrder(ctx context.Context, r *http.Request) (any, error) {
	buyer := r.PathValue("buyer")
	if !validID(buyer) {
		return nil, errBadID
	}
	o, err := s.buy(ctx, buyer)
	if err == nil && o.State == cancelled {
		return nil, errCancelled
	}
	return o, err
}

func (s *shop) deleteOrder(ctx context.Context, r *http.Request) (any, error) {
	buyer := r.PathValue("buyer")
	if !validID(buyer) {
		return nil, errBadID
	}
	return order{Buyer: buyer, State: cancelled}, s.cancel(ctx, buyer)
}

func (s *shop) postPayment(ctx context.Context, r *http.Request) (any, error) {
	id, buyer := r.FormValue("id"), r.FormValue("buyer")
	if !validID(id) || !validID(buyer) {
		return nil, errBadID
	}
	return s.pay(ctx, id, buyer)
}

func (s *shop) getStock(ctx context.Context, _ *http.Request) (any, error) {
	stock, err := s.stock.next(ctx)
	if err != nil {
		return nil, err
	}
	return map[string]int{"left": stock.left}, nil
}

// endpoint is a handler that responds with its result or its error, as JSON.
type endpoint func(context.Context, *http.Request) (any, error)

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	body, err := e(ctx, r)

	status := http.StatusOK
	if err != nil {
		var message string
		status, message = describe(err)
		body = map[string]string{"error": message}
	}
	if status == http.StatusServiceUnavailable {
		slog.Warn("request failed", "route", r.Pattern, "err", err)
		w.Header().Set("Retry-After", "1")
	}

	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.MarshalWrite(w, body)
	w.Write([]byte("\n"))
}

// describe returns the response to an error. A failure never becomes "sold out", and its details stay in the log.
func describe(err error) (status int, message string) {
	switch {
	case errors.Is(err, pawl.ErrUnknown): // first, because it can wrap any other error
		return http.StatusServiceUnavailable, "the outcome is unknown: repeat the request"
	case errors.Is(err, pawl.ErrLost), errors.Is(err, fence.ErrStale): // The holder may have read outdated rows.
		return http.StatusServiceUnavailable, "unavailable: repeat the request"
	case errors.Is(err, errBadID):
		return http.StatusBadRequest, errBadID.Error()
	case errors.Is(err, errNoOrder):
		return http.StatusNotFound, errNoOrder.Error()
	case errors.Is(err, errSoldOut):
		return http.StatusConflict, errSoldOut.Error()
	case errors.Is(err, errCancelled):
		return http.StatusConflict, errCancelled.Error()
	case errors.Is(err, errPaid):
		return http.StatusConflict, errPaid.Error()
	case errors.Is(err, pawl.ErrHeld):
		return http.StatusServiceUnavailable, "busy: repeat the request"
	default: // The database or the backend of the locks has failed.
		return http.StatusServiceUnavailable, "unavailable: repeat the request"
	}
}
