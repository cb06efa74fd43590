package recipes

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
)

// Serve runs an HTTP server, a leader and a daily job until ctx ends. Then it shuts them down and closes locks.
func Serve(ctx context.Context, ln net.Listener, handler http.Handler, locks *pawl.Client,
	lead, report func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	server := &http.Server{Handler: handler} // no BaseContext: a signal must not cancel requests in flight

	var loops sync.WaitGroup
	failures := make(chan error, 3)
	run := func(name string, loop func() error) {
		loops.Go(func() {
			if err := loop(); ctx.Err() == nil { // after ctx has ended, the error only says so
				failures <- errors.Join(errors.New(name+" stopped"), err)
				stop()
			}
		})
	}
	run("http", func() error { return server.Serve(ln) })
	run("leader", func() error { return locks.Election("leader").Run(ctx, ln.Addr().String(), lead) })
	run("report", func() error { return locks.Schedule("report", 24*time.Hour).Run(ctx, report) })
	<-ctx.Done()

	grace, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	err := server.Shutdown(grace) // 1. requests in flight finish and release their locks
	loops.Wait()                  // 2. the leader resigns, and the job returns
	close(failures)
	return errors.Join(<-failures, err, locks.Close()) // 3. the caller closes the Redis client or database after this
}
