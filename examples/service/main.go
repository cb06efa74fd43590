// Service is the program of docs/guides/getting-started.md. Its replicas build each report one at a time.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/filelock"
)

func main() {
	addr := flag.String("addr", "localhost:8081", "the address of this replica")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *addr); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, addr string) (err error) {
	// 1. Open the backend.
	dir, err := filelock.Default() // usually ~/.local/state/pawl/locks
	if err != nil {
		return err
	}
	backend, err := filelock.Open(dir, nil)
	if err != nil {
		return err
	}

	// 2. Create the client.
	locks := pawl.New(backend)
	defer func() { err = errors.Join(err, locks.Close()) }()

	// 3. Serve requests until a signal arrives.
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	log.Print("listening on ", listener.Addr())
	mux := http.NewServeMux()
	mux.Handle("POST /reports/{name}", reportHandler(locks))
	server := &http.Server{Handler: mux}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}

	// 4. Let the requests in flight finish. The deferred Close runs after that.
	grace, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return server.Shutdown(grace)
}

func reportHandler(locks *pawl.Client) http.HandlerFunc {
	locks = locks.With(pawl.Options{Wait: 10 * time.Second}) // wait at most 10 s for a busy lock
	return func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("name")
		var start time.Time
		err := locks.Mutex("report:"+name).Do(r.Context(), func(ctx context.Context) error {
			start = time.Now()
			return build(ctx, name) // ctx is cancelled if the lock is lost
		})
		switch {
		case err == nil:
			fmt.Fprintln(w, "built from", start.Format(time.TimeOnly), "to", time.Now().Format(time.TimeOnly))
		case errors.Is(err, pawl.ErrHeld):
			http.Error(w, "the report is busy", http.StatusConflict)
		case errors.Is(err, pawl.ErrUnavailable):
			http.Error(w, "try again later", http.StatusServiceUnavailable)
		default: // build has failed, or the lock was lost
			log.Print(err)
			http.Error(w, "internal error", http.StatusInternalServerError)
		}
	}
}

// build stands for your own work. It takes three seconds, and stops early if ctx ends.
func build(ctx context.Context, name string) error {
	log.Printf("building %q", name)
	select {
	case <-time.After(3 * time.Second):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
