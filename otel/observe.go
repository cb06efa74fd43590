package pawlotel

import (
	"context"
	"errors"
	"runtime"
	"sync"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/pawl-lock/pawl"
)

// Options configure Observe. The zero value and nil use the global providers.
type Options struct {
	MeterProvider  metric.MeterProvider
	TracerProvider trace.TracerProvider

	// Attributes are added to all metrics and spans. Clients that share a provider need one that tells them apart, such
	// as the backend's name. Otherwise the age gauges show only one of them.
	Attributes []attribute.KeyValue
}

// Observe returns a client like c that records metrics and spans; o may be nil. Call it once per client and use the
// result: c itself records nothing. It replaces the client's Options.Trace, but not its OnEvent. Setup errors go to
// OpenTelemetry's error handler. The gauges are unregistered once the client and its leases are garbage collected.
func Observe(c *pawl.Client, o *Options) *pawl.Client {
	if o == nil {
		o = &Options{}
	}
	w := &observer{attrs: o.Attributes, groups: map[[2]string]*group{}}
	meters, tracers := o.MeterProvider, o.TracerProvider
	if meters == nil {
		meters = otel.GetMeterProvider()
	}
	if tracers == nil {
		tracers = otel.GetTracerProvider()
	}
	w.tracer = tracers.Tracer(scope)
	// The meter keeps the observer alive through its callback, so the client reaches it through a separate object.
	owner := &struct{ *observer }{w}
	if gauges, err := w.createInstruments(meters.Meter(scope)); err != nil {
		otel.Handle(err)
	} else {
		runtime.AddCleanup(owner, func(r metric.Registration) { go r.Unregister() }, gauges)
	}
	return c.With(pawl.Options{Trace: func(ctx context.Context, e pawl.Event) context.Context {
		return owner.event(ctx, e)
	}})
}

const scope = "github.com/pawl-lock/pawl/otel"

// observer records the events of one client.
type observer struct {
	attrs  []attribute.KeyValue
	tracer trace.Tracer
	instruments

	mu     sync.Mutex
	groups map[[2]string]*group // by mode and Options.Group
}

// lock is one call of Lock and its lease.
type lock struct {
	entry
	group   *group
	caller  context.Context
	span    trace.Span // of the wait, and then of the hold
	standby bool       // it is a node of a schedule, which is not counted as a waiter
	run     *entry     // in group.runs, while it holds the mutex of a schedule
}

type lockKey struct{}

// event is the pawl.Options.Trace of a client.
func (w *observer) event(ctx context.Context, e pawl.Event) context.Context {
	if e.Op == pawl.Waiting {
		l := &lock{group: w.group(e.Kind, e.Group), caller: ctx, standby: e.Scheduled}
		if !l.standby {
			l.group.waiting.add(&l.entry)
		}
		ctx, l.span = w.tracer.Start(ctx, "lock", l.group.spans)
		return context.WithValue(ctx, lockKey{}, l)
	}
	l, _ := ctx.Value(lockKey{}).(*lock)
	if l == nil { // a notice about no lock in particular
		w.notices.Add(ctx, 1, w.group(e.Kind, e.Group).with(noticeKey, string(e.Op)))
		return ctx
	}
	switch g := l.group; e.Op {
	case pawl.Acquired:
		l.endWait(w, ctx, e)
		g.active.add(&l.entry)
		if e.Scheduled && e.Kind == "exclusive" {
			l.run = &entry{}
			g.runs.add(l.run)
		}
		ctx, l.span = w.tracer.Start(l.caller, "hold", g.spans)
		l.span.SetAttributes(attribute.Int64("pawl.lock.token", e.Token))
		return context.WithValue(ctx, lockKey{}, l)
	case pawl.Reentered, pawl.Failed, pawl.Done:
		l.endWait(w, ctx, e)
	case pawl.Renewed:
		out := "ok"
		if e.Err != nil {
			out = "error"
			l.span.AddEvent("renewal failed")
		}
		if e.Err != nil && !errors.Is(e.Err, pawl.ErrNotHeld) { // A backend that reports a revoked lease works.
			w.failures.Add(ctx, 1, g.with(requestKey, "renew"))
		}
		w.renew.Record(ctx, e.Took.Seconds(), g.with(outcomeKey, out))
	case pawl.Released, pawl.Lost:
		l.endHold(w, ctx, e)
	case pawl.Refused:
		w.rejections.Add(ctx, 1, g.plain)
	}
	return ctx
}

// endWait ends the wait of l.
func (l *lock) endWait(w *observer, ctx context.Context, e pawl.Event) {
	if !l.standby {
		l.group.waiting.remove(&l.entry)
	}
	l.group.blockers.observe(e)
	out := outcome(e)
	w.acquire.Record(ctx, e.Took.Seconds(), l.group.with(outcomeKey, out))
	if out == "unknown" {
		w.unknowns.Add(ctx, 1, l.group.with(requestKey, "lock"))
	}
	if isBackendFailure(e.Err) {
		w.failures.Add(ctx, 1, l.group.with(requestKey, "lock"))
	}
	l.end(out)
}

// endHold ends the hold of l.
func (l *lock) endHold(w *observer, ctx context.Context, e pawl.Event) {
	l.group.active.remove(&l.entry)
	if l.run != nil {
		l.group.runs.remove(l.run)
	}
	out := outcome(e)
	w.hold.Record(ctx, e.Took.Seconds(), l.group.with(outcomeKey, out))
	if lost, ok := errors.AsType[*pawl.LostError](e.Err); ok {
		w.losses.Add(ctx, 1, l.group.with(reasonKey, string(lost.Reason)))
		l.span.SetAttributes(reasonKey.attributes(string(lost.Reason))...)
	} else if out == "unknown" {
		w.unknowns.Add(ctx, 1, l.group.with(requestKey, "unlock"))
	}
	l.end(out)
}

// end ends the current span of l. It omits the error text, which may contain the lock's name.
func (l *lock) end(outcome string) {
	l.span.SetAttributes(outcomeKey.attributes(outcome)...)
	if isError(outcome) {
		l.span.SetStatus(codes.Error, outcome)
	}
	l.span.End()
}

// isBackendFailure reports whether a wait ended with err because of the backend, and not because of another holder. A
// HeldError also matches the cause of the caller's context, which may be any error.
func isBackendFailure(err error) bool {
	return !errors.Is(err, pawl.ErrHeld) && (errors.Is(err, pawl.ErrUnavailable) || errors.Is(err, pawl.ErrDenied))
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
	case isBackendFailure(err): // it may match the caller's deadline too
		return "error"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, context.Canceled), errors.Is(err, pawl.ErrLost): // an outer lock was lost, which ended ctx
		return "canceled"
	case errors.Is(err, pawl.ErrHeld):
		return "held"
	}
	return "error"
}
