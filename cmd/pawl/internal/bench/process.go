package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/loadworker"
)

// process is a worker as its parent sees it. It is for one goroutine.
type process struct {
	*loadworker.Process
	responses chan response // closed when the process has ended, because of err
	err       error
	timeout   time.Duration
}

// start runs a worker and connects its client.
func (p *Plan) start(ctx context.Context, t Target, c Case, key string) (*process, error) {
	started, err := loadworker.Start(p.Worker)
	if err != nil {
		return nil, err
	}
	w := &process{Process: started, responses: make(chan response, 2), timeout: p.Timeout}
	go func() {
		defer close(w.responses)
		for {
			var a response
			if w.err = w.Receive(&a); w.err != nil {
				return
			}
			w.responses <- a
		}
	}()
	if _, err := w.call(ctx, request{Op: "open", Client: t.Client, URL: t.URL, Case: c, Key: key}); err != nil {
		w.end()
		return nil, err
	}
	return w, nil
}

// send sends a request; the caller reads its response.
func (w *process) send(o request) {
	o.Timeout = w.timeout
	w.Send(o) // if the worker has ended, read says why
}

// read waits for a response, for at most d plus the timeout.
func (w *process) read(ctx context.Context, d time.Duration) (response, error) {
	limit := time.NewTimer(w.timeout + d + 2*time.Second)
	defer limit.Stop()
	select {
	case a, ok := <-w.responses:
		switch {
		case !ok:
			return a, fmt.Errorf("a worker: %w", w.err)
		case a.None:
			return a, ErrNone
		case a.Err != "":
			return a, errors.New(a.Err)
		}
		return a, nil
	case <-limit.C:
		return response{}, errors.New("no response in time")
	case <-ctx.Done():
		return response{}, context.Cause(ctx)
	}
}

func (w *process) call(ctx context.Context, o request) (response, error) {
	w.send(o)
	return w.read(ctx, o.For)
}

// end stops the worker. What it still holds expires.
func (w *process) end() {
	w.End(100 * time.Millisecond)
	for range w.responses { // nobody reads them any more
	}
}
