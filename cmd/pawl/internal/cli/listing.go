package cli

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/term"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/drivers/progress"
	"github.com/pawl-lock/pawl/internal/task"
)

// listing returns the context for one listing, which ends when the backend has not responded for --store-timeout. A
// terminal shows the progress until stop is called, so call that before printing. It may be called again.
func (g *globals) listing(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := progress.WithTimeout(ctx, g.timeout)
	ctx, hide := g.showProgress(ctx)
	return ctx, func() {
		hide()
		cancel()
	}
}

// showProgress shows on a terminal, once a second, how long a listing has taken, and how many responses it has reported
// through the returned context. hide erases that line.
func (g *globals) showProgress(ctx context.Context) (_ context.Context, hide func()) {
	if g.log.quiet || g.log.format == "json" || !term.IsTerminal(int(os.Stderr.Fd())) {
		return ctx, func() {}
	}

	var responses atomic.Int64
	var wg sync.WaitGroup
	shown, cancel := context.WithCancel(ctx)
	wg.Go(func() {
		defer g.log.clearStatus()
		for began := time.Now(); task.Sleep(shown, time.Second); {
			text := "pawl: scanning the backend for " + console.Short(time.Since(began).Round(time.Second))
			if n := responses.Load(); n > 0 {
				text += fmt.Sprintf(" (responses: %d)", n)
			}
			g.log.setStatus(text)
		}
	})
	return progress.Observe(ctx, func() { responses.Add(1) }), func() {
		cancel()
		wg.Wait()
	}
}
