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

// instruments are the synchronous metrics.
type instruments struct {
	acquire, hold, renew                            metric.Float64Histogram
	losses, unknowns, failures, notices, rejections metric.Int64Counter
}

var (
	waitBuckets = []float64{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60}
	holdBuckets = append(slices.Clone(waitBuckets), 300, 900, 3600)
)

// createInstruments creates the metrics, and returns the registration of the callback for the gauges.
func (w *observer) createInstruments(m metric.Meter) (metric.Registration, error) {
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
	w.acquire = seconds("pawl.lock.acquire.duration", "How long a Lock or TryLock took.", waitBuckets)
	w.hold = seconds("pawl.lock.hold.duration", "How long a lease was held.", holdBuckets)
	w.renew = seconds("pawl.lock.renew.duration", "How long a renewal took.", waitBuckets)
	w.losses = count("pawl.lock.losses", "{loss}", "Leases that ended without their holder's Unlock.")
	w.unknowns = count("pawl.lock.unknowns", "{request}", "Requests with an unknown outcome.")
	w.failures = count("pawl.lock.backend.failures", "{failure}",
		"Acquisitions and renewals that failed because of the backend.")
	w.notices = count("pawl.lock.notices", "{notice}", "Conditions that need attention, such as a failed job.")
	w.rejections = count("pawl.fence.rejections", "{rejection}", "Writes that were rejected for a stale fencing token.")

	waiters, err1 := m.Int64ObservableUpDownCounter("pawl.lock.waiting", metric.WithUnit("{waiter}"),
		metric.WithDescription("Calls that are waiting for a lock."))
	waiting, err2 := m.Float64ObservableGauge("pawl.lock.waiter.age", metric.WithUnit("s"),
		metric.WithDescription("Age of the oldest waiter."))
	held, err3 := m.Int64ObservableUpDownCounter("pawl.lock.active", metric.WithUnit("{lock}"),
		metric.WithDescription("Leases that are held now."))
	oldest, err4 := m.Float64ObservableGauge("pawl.lock.active.age", metric.WithUnit("s"),
		metric.WithDescription("Age of the oldest lease."))
	longestRun, err5 := m.Float64ObservableGauge("pawl.job.run.age", metric.WithUnit("s"),
		metric.WithDescription("Age of the oldest run of a schedule in this process."))
	blocked, err6 := m.Float64ObservableGauge("pawl.lock.blocked.age", metric.WithUnit("s"),
		metric.WithDescription("How long one hold has been turning callers away."))
	errs = append(errs, err1, err2, err3, err4, err5, err6)
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return m.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, g := range w.groups {
			n, age := g.waiting.snapshot()
			o.ObserveInt64(waiters, n, g.plain)
			o.ObserveFloat64(waiting, age.Seconds(), g.plain)
			n, age = g.active.snapshot()
			o.ObserveInt64(held, n, g.plain)
			o.ObserveFloat64(oldest, age.Seconds(), g.plain)
			o.ObserveFloat64(blocked, g.blockers.longest().Seconds(), g.plain)
			n, age = g.runs.snapshot()
			if n > 0 {
				o.ObserveFloat64(longestRun, age.Seconds(), g.plain)
			}
		}
		return nil
	}, waiters, waiting, held, oldest, longestRun, blocked)
}

// group is all locks with one mode and Options.Group. They share their attribute sets, which are expensive to build.
type group struct {
	waiting, active list
	runs            list // of schedules
	blockers        blockers
	attrs           []attribute.KeyValue
	plain           metric.MeasurementOption
	spans           trace.SpanStartEventOption
	extended        sync.Map // metric.MeasurementOption by the [2]string of one more attribute
}

func (w *observer) group(mode, name string) *group {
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
		w.initCounters(g)
	}
	return g
}

// initCounters starts the counters of rare events at 0. A rate needs an earlier sample, or it misses the first event.
func (w *observer) initCounters(g *group) {
	ctx := context.Background()
	w.rejections.Add(ctx, 0, g.plain)
	for _, r := range []pawl.Reason{pawl.Expired, pawl.Revoked, pawl.TooLong, pawl.Closing} {
		w.losses.Add(ctx, 0, g.with(reasonKey, string(r)))
	}
	for _, r := range []string{"lock", "unlock"} {
		w.unknowns.Add(ctx, 0, g.with(requestKey, r))
	}
	for _, r := range []string{"lock", "renew"} {
		w.failures.Add(ctx, 0, g.with(requestKey, r))
	}
	for _, n := range []pawl.Op{pawl.OutOfOrder, pawl.OtherLimit, pawl.Overrun, pawl.JobFailed, pawl.OwnLease,
		pawl.InnerLease} {
		w.notices.Add(ctx, 0, g.with(noticeKey, string(n)))
	}
}

// with returns the attributes of g and one more.
func (g *group) with(key key, value string) metric.MeasurementOption {
	k := [2]string{string(key), value}
	if o, ok := g.extended.Load(k); ok {
		return o.(metric.MeasurementOption)
	}
	o := metric.WithAttributeSet(attribute.NewSet(append(slices.Clone(g.attrs), key.attributes(value)...)...))
	g.extended.Store(k, o)
	return o
}

// list holds the current waiters or holders, the oldest first.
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

// snapshot returns the length of the list and the age of its oldest entry.
func (l *list) snapshot() (n int64, age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.head != nil {
		age = time.Since(l.head.since)
	}
	return l.n, age
}
