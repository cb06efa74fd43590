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
	answers chan answer // closed when the process has ended, because of err
	err     error
	timeout time.Duration
}

// start runs a worker and connects its client.
func (p *Plan) start(ctx context.Context, t Target, c Case, key string) (*process, error) {
	started, err := loadworker.Start(p.Worker)
	if err != nil {
		return nil, err
	}
	w := &process{Process: started, answers: make(chan answer, 2), timeout: p.Timeout}
	go func() {
		defer close(w.answers)
		for {
			var a answer
			if w.err = w.Receive(&a); w.err != nil {
				return
			}
			w.answers <- a
		}
	}()
	if _, err := w.ask(ctx, order{Op: "open", Client: t.Client, URL: t.URL, Case: c, Key: key}); err != nil {
		w.end()
		return nil, err
	}
	return w, nil
}

// tell sends an order; its answer is to be read.
func (w *process) tell(o order) {
	o.Timeout = w.timeout
	w.Send(o) // if the worker has ended, read says why
}

// read waits for an answer, for d more than the timeout at most.
func (w *process) read(ctx context.Context, d time.Duration) (answer, error) {
	limit := time.NewTimer(w.timeout + d + 2*time.Second)
	defer limit.Stop()
	select {
	case a, ok := <-w.answers:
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
		return answer{}, errors.New("no answer in time")
	case <-ctx.Done():
		return answer{}, context.Cause(ctx)
	}
}

func (w *process) ask(ctx context.Context, o order) (answer, error) {
	w.tell(o)
	return w.read(ctx, o.For)
}

// end stops the worker. What it holds is its TTL's.
func (w *process) end() {
	w.End(100 * time.Millisecond)
	for range w.answers { // nobody reads them any more
	}
}
