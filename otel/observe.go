package pawlotel

import (
	"context"
	"errors"
	"sync"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/pawl-lock/pawl"
)

// Options say where to tell. The zero value tells the global providers, without further attributes.
type Options struct {
	MeterProvider  metric.MeterProvider
	TracerProvider trace.TracerProvider

	// Attributes are added to all metrics and spans. Several clients of one provider need one to tell them apart, such
	// as the name of the store: else the ages of what waits and is held are those of only one of them.
	Attributes []attribute.KeyValue
}

// Observe is c, telling its metrics and spans from now on; o may be nil. Call it once for a client, and use what it
// returns: c itself goes on to say nothing. It takes the place of an Options.Trace that c has, and not of its OnEvent.
// What OpenTelemetry cannot set up it tells to its own error handler.
func Observe(c *pawl.Client, o *Options) *pawl.Client {
	if o == nil {
		o = &Options{}
	}
	w := &watcher{attrs: o.Attributes, groups: map[[2]string]*group{}}
	meters, tracers := o.MeterProvider, o.TracerProvider
	if meters == nil {
		meters = otel.GetMeterProvider()
	}
	if tracers == nil {
		tracers = otel.GetTracerProvider()
	}
	w.tracer = tracers.Tracer(scope)
	if err := w.measure(meters.Meter(scope)); err != nil {
		otel.Handle(err)
	}
	return c.With(pawl.Options{Trace: w.event})
}

const scope = "github.com/pawl-lock/pawl/otel"

// watcher is told what happens to the locks of one client.
type watcher struct {
	attrs  []attribute.KeyValue
	tracer trace.Tracer
	instruments

	mu     sync.Mutex
	groups map[[2]string]*group // by mode and Options.Group
}

// lock is one Lock and its lease.
type lock struct {
	entry
	group  *group
	caller context.Context
	span   trace.Span // of the wait, and then of the hold
}

type lockKey struct{}

// event is the pawl.Options.Trace of a client.
func (w *watcher) event(ctx context.Context, e pawl.Event) context.Context {
	if e.Op == pawl.Waiting {
		l := &lock{group: w.group(e.Kind, e.Group), caller: ctx}
		l.group.waiting.add(&l.entry)
		ctx, l.span = w.tracer.Start(ctx, "lock", l.group.spans)
		return context.WithValue(ctx, lockKey{}, l)
	}
	l, _ := ctx.Value(lockKey{}).(*lock)
	if l == nil { // a notice about no lock in particular
		w.notices.Add(ctx, 1, w.group(e.Kind, e.Group).with("notice", string(e.Op)))
		return ctx
	}
	switch g := l.group; e.Op {
	case pawl.Acquired:
		l.waited(w, ctx, e)
		g.active.add(&l.entry)
		ctx, l.span = w.tracer.Start(l.caller, "hold", g.spans)
		l.span.SetAttributes(attribute.Int64("pawl.lock.token", e.Token))
		return context.WithValue(ctx, lockKey{}, l)
	case pawl.Reentered, pawl.Failed, pawl.Done:
		l.waited(w, ctx, e)
	case pawl.Renewed:
		out := "ok"
		if e.Err != nil {
			out = "error"
			l.span.AddEvent("renewal failed")
		}
		w.renew.Record(ctx, e.Took.Seconds(), g.with("outcome", out))
	case pawl.Released, pawl.Lost:
		l.ended(w, ctx, e)
	case pawl.Refused:
		w.rejections.Add(ctx, 1, g.plain)
	}
	return ctx
}

// waited ends the wait of l.
func (l *lock) waited(w *watcher, ctx context.Context, e pawl.Event) {
	l.group.waiting.remove(&l.entry)
	out := outcome(e)
	w.acquire.Record(ctx, e.Took.Seconds(), l.group.with("outcome", out))
	if out == "unknown" {
		w.unknowns.Add(ctx, 1, l.group.with("request", "lock"))
	}
	l.end(out, out == "error" || out == "unknown")
}

// ended ends the hold of l.
func (l *lock) ended(w *watcher, ctx context.Context, e pawl.Event) {
	l.group.active.remove(&l.entry)
	out := outcome(e)
	w.hold.Record(ctx, e.Took.Seconds(), l.group.with("outcome", out))
	if lost, ok := errors.AsType[*pawl.LostError](e.Err); ok {
		w.losses.Add(ctx, 1, l.group.with("reason", string(lost.Reason)))
		l.span.SetAttributes(attribute.String("reason", string(lost.Reason)))
	} else if out == "unknown" {
		w.unknowns.Add(ctx, 1, l.group.with("request", "unlock"))
	}
	l.end(out, out != "released")
}

// end ends the present span of l. It does not show the error, which may name the lock; the log has it, and the span of
// the store's client.
func (l *lock) end(outcome string, bad bool) {
	l.span.SetAttributes(attribute.String("outcome", outcome))
	if bad {
		l.span.SetStatus(codes.Error, outcome)
	}
	l.span.End()
}

// outcome returns how a wait or a hold ended.
func outcome(e pawl.Event) string {
	switch err := e.Err; {
	case err == nil:
		return string(e.Op)
	case errors.Is(err, pawl.ErrUnknown):
		return "unknown"
	case errors.Is(err, pawl.ErrLost) && e.Op != pawl.Failed:
		return "lost"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, context.Canceled), errors.Is(err, pawl.ErrLost): // an outer lock was lost, which ended ctx
		return "canceled"
	case errors.Is(err, pawl.ErrHeld):
		return "held"
	}
	return "error"
}
