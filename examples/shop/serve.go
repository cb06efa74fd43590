package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// shutdownGrace is how long requests and the job have to finish. Kubernetes allows 30 s by default.
const shutdownGrace = 20 * time.Second

// serve runs the shop until ctx ends or a part fails, and then lets the work in flight finish. The caller closes the
// locks after that, and the database last.
func (s *shop) serve(ctx context.Context, listener net.Listener) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var parts sync.WaitGroup
	defer parts.Wait()

	// The end of ctx must not cancel the requests in flight, nor the reader that they wait for.
	server := &http.Server{Handler: s.routes(), ReadTimeout: requestTimeout, IdleTimeout: time.Minute}
	defer server.Close()
	reading, stopReading := context.WithCancel(context.WithoutCancel(ctx))
	defer stopReading()

	failed := make(chan error, 2)
	parts.Go(func() { s.stock.run(reading) })
	parts.Go(func() { failed <- fmt.Errorf("serve HTTP: %w", server.Serve(listener)) })
	parts.Go(func() { failed <- fmt.Errorf("run the job: %w", s.runUnpaidJob(ctx)) })

	var failure error
	select {
	case <-ctx.Done():
	case err := <-failed:
		if ctx.Err() == nil {
			failure = err // A replica that cannot run its job should not look healthy.
		}
	}

	slog.Info("shutting down")
	stop()
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	return errors.Join(failure, server.Shutdown(grace))
}
