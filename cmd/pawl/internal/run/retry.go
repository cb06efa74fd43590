package run

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/task"
)

// retry repeats call while the backend t is unavailable, until timeout has passed. The first call must limit its own
// duration: a credential plugin may take longer than timeout.
func retry[T any](ctx context.Context, t cmdkit.Target, timeout time.Duration, call func(context.Context) (T, error)) (T, error) {
	deadline := time.Now().Add(timeout)
	limited, stop := context.WithDeadline(ctx, deadline)
	defer stop()
	isTransient := func(err error) bool { return err != nil && mayBeStarting(t, t.Failure(err)) }

	result, err := call(ctx)
	for retries := 0; isTransient(err); retries++ {
		backoff := task.Jitter(task.Backoff(100*time.Millisecond, 2*time.Second, retries))
		if !task.Sleep(limited, backoff) {
			break
		}

		previous := err
		result, err = call(limited)
		if isTransient(err) && !time.Now().Before(deadline) {
			return result, previous // The last call had too little time to learn the cause.
		}
	}
	return result, err
}

// mayBeStarting reports whether a failure to open t can end without a change of the configuration.
func mayBeStarting(t cmdkit.Target, f *exit.Failure) bool {
	local := t.Kind == "file" || t.Kind == "sqlite"
	// Some client libraries keep only the text of a TLS error.
	badCertificate := strings.Contains(f.Text, "x509: ") || strings.Contains(f.Text, "remote error: tls: ")
	if f.Code != exit.Unavailable || local || badCertificate {
		return false
	}
	return errors.Is(f, pawl.ErrUnavailable) || errors.Is(f, context.DeadlineExceeded)
}
