package pawlotel

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/pawl-lock/pawl"
)

// instruments are the metrics that are told as they happen.
type instruments struct {
	acquire, hold, renew                  metric.Float64Histogram
	losses, unknowns, notices, rejections metric.Int64Counter
}

var (
	waits = []float64{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60}
	holds = append(slices.Clone(waits), 300, 900, 3600)
)

// measure makes the metrics.
func (w *watcher) measure(m metric.Meter) error {
	var errs []error
	seconds := func(name, what string, buckets []float64) metric.Float64Histogram {
		h, err := m.Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(what),
			metric.WithExplicitBucketBoundaries(buckets...))
		errs = append(errs, err)
		return h
	}
	count := func(name, unit, what string) metric.Int64Counter {
		c, err := m.Int64Counter(name, metric.WithUnit(unit), metric.WithDescription(what))
		errs = append(errs, err)
		return c
	}
	w.acquire = seconds("pawl.lock.acquire.duration", "How long a Lock or TryLock took.", waits)
	w.hold = seconds("pawl.lock.hold.duration", "How long a lease was held.", holds)
	w.renew = seconds("pawl.lock.renew.duration", "How long the store took to renew a lease.", waits)
	w.losses = count("pawl.lock.losses", "{loss}", "Leases that ended without their holder's Unlock.")
	w.unknowns = count("pawl.lock.unknowns", "{request}", "Requests that the store may or may not have carried out.")
	w.notices = count("pawl.lock.notices", "{notice}", "What somebody should mend, such as a job that failed.")
	w.rejections = count("pawl.fence.rejections", "{rejection}", "Late writes that a resource refused.")

	waiters, err1 := m.Int64ObservableUpDownCounter("pawl.lock.waiter.count", metric.WithUnit("{waiter}"),
		metric.WithDescription("Who waits now."))
	waiting, err2 := m.Float64ObservableGauge("pawl.lock.waiter.age", metric.WithUnit("s"),
		metric.WithDescription("The longest wait now."))
	held, err3 := m.Int64ObservableUpDownCounter("pawl.lock.active", metric.WithUnit("{lock}"),
		metric.WithDescription("Leases that are held now."))
	oldest, err4 := m.Float64ObservableGauge("pawl.lock.active.age", metric.WithUnit("s"),
		metric.WithDescription("The longest hold now."))
	errs = append(errs, err1, err2, err3, err4)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	_, err := m.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, g := range w.groups {
			n, age := g.waiting.look()
			o.ObserveInt64(waiters, n, g.plain)
			o.ObserveFloat64(waiting, age.Seconds(), g.plain)
			n, age = g.active.look()
			o.ObserveInt64(held, n, g.plain)
			o.ObserveFloat64(oldest, age.Seconds(), g.plain)
		}
		return nil
	}, waiters, waiting, held, oldest)
	return err
}

// group is all locks of one mode and Options.Group. They share their attributes, which cost more to make than to use.
type group struct {
	waiting, active list
	attrs           []attribute.KeyValue
	plain           metric.MeasurementOption
	spans           trace.SpanStartEventOption
	more            sync.Map // by [2]string, a further attribute: a metric.MeasurementOption
}

func (w *watcher) group(mode, name string) *group {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := w.groups[[2]string{mode, name}]
	if g == nil {
		attrs := append(slices.Clone(w.attrs), attribute.String("pawl.lock.mode", mode))
		if name != "" {
			attrs = append(attrs, attribute.String("pawl.lock.group", name))
		}
		g = &group{attrs: attrs, plain: metric.WithAttributeSet(attribute.NewSet(attrs...)),
			spans: trace.WithAttributes(attrs...)}
		w.groups[[2]string{mode, name}] = g
		w.zero(g)
	}
	return g
}

// zero makes the counters of what is rare begin at 0: else nobody sees the first time, since a rate needs a value
// before it.
func (w *watcher) zero(g *group) {
	ctx := context.Background()
	w.rejections.Add(ctx, 0, g.plain)
	for _, r := range []pawl.Reason{pawl.Expired, pawl.Revoked, pawl.TooLong, pawl.Closing} {
		w.losses.Add(ctx, 0, g.with("reason", string(r)))
	}
	for _, r := range []string{"lock", "unlock"} {
		w.unknowns.Add(ctx, 0, g.with("request", r))
	}
	for _, n := range []pawl.Op{pawl.OutOfOrder, pawl.OtherLimit, pawl.Overrun, pawl.JobFailed, pawl.OwnLease,
		pawl.InnerLease} {
		w.notices.Add(ctx, 0, g.with("notice", string(n)))
	}
}

// with returns the attributes of g and one more.
func (g *group) with(key, value string) metric.MeasurementOption {
	k := [2]string{key, value}
	if o, ok := g.more.Load(k); ok {
		return o.(metric.MeasurementOption)
	}
	o := metric.WithAttributeSet(attribute.NewSet(append(slices.Clone(g.attrs), attribute.String(key, value))...))
	g.more.Store(k, o)
	return o
}

// list is who waits or holds now, the oldest first.
type list struct {
	mu         sync.Mutex
	head, tail *entry
	n          int64
}

type entry struct {
	since      time.Time
	next, prev *entry
}

func (l *list) add(e *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.since = time.Now()
	if e.prev = l.tail; e.prev == nil {
		l.head = e
	} else {
		e.prev.next = e
	}
	l.tail = e
	l.n++
}

func (l *list) remove(e *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.prev == nil {
		l.head = e.next
	} else {
		e.prev.next = e.next
	}
	if e.next == nil {
		l.tail = e.prev
	} else {
		e.next.prev = e.prev
	}
	e.next, e.prev = nil, nil
	l.n--
}

// look returns how many there are, and since when the oldest.
func (l *list) look() (n int64, age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.head != nil {
		age = time.Since(l.head.since)
	}
	return l.n, age
}
