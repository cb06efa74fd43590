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
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/task"
)

// listing returns the context for one listing, which ends when the backend has not responded for --store-timeout. A
// terminal shows the progress until stop is called, so call that before printing. It may be called again.
func (g *globals) listing(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := callctx.WithProgressTimeout(ctx, g.timeout)
	ctx, hide := g.showProgress(ctx)
	return ctx, func() {
		hide()
		cancel()
	}
}

// showProgress shows on a terminal, once a second, how long a listing has taken, and how many responses it has reported
// through the returned context. hide erases that line.
func (g *globals) showProgress(ctx context.Context) (_ context.Context, hide func()) {
	var responses atomic.Int64
	began := time.Now()
	return callctx.ObserveProgress(ctx, func() { responses.Add(1) }), g.showStatus(func() string {
		text := "scanning the backend for " + console.Short(time.Since(began).Round(time.Second))
		if n := responses.Load(); n > 0 {
			text += fmt.Sprintf(" (responses: %d)", n)
		}
		return text
	})
}

// showStatus shows on a terminal, once a second, the line that text returns. hide erases it, and may be called again.
func (g *globals) showStatus(text func() string) (hide func()) {
	if g.log.quiet || g.log.format == "json" || !term.IsTerminal(int(os.Stderr.Fd())) {
		return func() {}
	}

	var wg sync.WaitGroup
	shown, cancel := context.WithCancel(context.Background())
	wg.Go(func() {
		defer g.log.clearStatus()
		for task.Sleep(shown, time.Second) {
			g.log.setStatus("pawl: " + text())
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
