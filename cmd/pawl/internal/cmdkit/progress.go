package cmdkit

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

// Listing returns the context for one listing, which ends when the backend has not responded for --store-timeout. A
// terminal shows the progress until stop is called, so call that before printing. It may be called again.
func (g *Globals) Listing(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := callctx.WithProgressTimeout(ctx, g.Timeout)
	ctx, hide := g.ShowProgress(ctx)
	return ctx, func() {
		hide()
		cancel()
	}
}

// ShowProgress shows on a terminal, once a second, how long a listing has taken, and how many responses it has reported
// through the returned context. hide erases that line.
func (g *Globals) ShowProgress(ctx context.Context) (_ context.Context, hide func()) {
	var responses atomic.Int64
	began := time.Now()
	return callctx.ObserveProgress(ctx, func() { responses.Add(1) }), g.ShowStatus(func() string {
		text := "scanning the backend for " + console.Short(time.Since(began).Round(time.Second))
		if n := responses.Load(); n > 0 {
			text += fmt.Sprintf(" (responses: %d)", n)
		}
		return text
	})
}

// ShowStatus shows on a terminal, once a second, the line that text returns. hide erases it, and may be called again.
func (g *Globals) ShowStatus(text func() string) (hide func()) {
	if g.Log.Quiet || g.Log.Format == "json" || !term.IsTerminal(int(os.Stderr.Fd())) {
		return func() {}
	}

	var wg sync.WaitGroup
	shown, cancel := context.WithCancel(context.Background())
	wg.Go(func() {
		defer g.Log.ClearStatus()
		for task.Sleep(shown, time.Second) {
			g.Log.SetStatus("pawl: " + text())
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// NoticeDelay returns how long pawl waits for something before it says so. A user at a terminal wants to know at once;
// elsewhere the message ends up in a log or in a mail from cron.
func (g *Globals) NoticeDelay() time.Duration {
	if g.Log.Verbose || term.IsTerminal(int(os.Stderr.Fd())) {
		return 200 * time.Millisecond
	}
	return time.Minute
}
