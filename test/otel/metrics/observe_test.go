package metrics_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	pawlotel "github.com/pawl-lock/pawl/otel"
)

// read is what a client has told: each point by its name and its attributes, without those that all share.
func read(t *testing.T, r metric.Reader) map[string]float64 {
	t.Helper()
	var all metricdata.ResourceMetrics
	if err := r.Collect(t.Context(), &all); err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	add := func(name string, a attribute.Set, v float64) {
		var attrs []string
		value := func(key string) string { v, _ := a.Value(attribute.Key(key)); return v.AsString() }
		short := map[string]string{"pawl.lock.outcome": "outcome", "pawl.lock.loss.reason": "reason",
			"pawl.lock.request": "request", "pawl.lock.notice": "notice", "pawl.lock.mode": "mode"}
		errorTypes := map[string]string{"error": "_OTHER", "unknown": "unknown", "lost": "lost"}
		if got, want := value("error.type"), errorTypes[value("pawl.lock.outcome")]; got != want {
			t.Errorf("%s: error.type is %q for the outcome %q, want %q", name, got, value("pawl.lock.outcome"), want)
		}
		if group := value("pawl.lock.group"); group != "job:{id}" {
			t.Errorf("%s: the group is %q", name, group)
		}
		for _, kv := range a.ToSlice() {
			if k := string(kv.Key); k != "pawl.lock.group" && k != "error.type" {
				attrs = append(attrs, cmp.Or(short[k], k)+"="+kv.Value.AsString())
			}
		}
		slices.Sort(attrs)
		name = strings.Join(append([]string{name}, attrs...), " ")
		if v != 0 {
			got[name] = v
		}
	}
	for _, s := range all.ScopeMetrics {
		for _, m := range s.Metrics {
			switch d := m.Data.(type) {
			case metricdata.Histogram[float64]:
				for _, p := range d.DataPoints {
					add(m.Name, p.Attributes, float64(p.Count))
				}
			case metricdata.Sum[int64]:
				for _, p := range d.DataPoints {
					add(m.Name, p.Attributes, float64(p.Value))
				}
			case metricdata.Gauge[float64]:
				for _, p := range d.DataPoints {
					add(m.Name, p.Attributes, p.Value)
				}
			default:
				t.Errorf("%s is a %T", m.Name, d)
			}
		}
	}
	return got
}

func observed(store driver.Driver) (*pawl.Client, metric.Reader) {
	r := metric.NewManualReader()
	c := pawl.New(store).With(pawl.Options{Group: "job:{id}", TTL: time.Second})
	return pawlotel.Observe(c, &pawlotel.Options{MeterProvider: metric.NewMeterProvider(metric.WithReader(r))}), r
}

func take(t *testing.T, ctx context.Context, m pawl.Locker) *pawl.Lease {
	t.Helper()
	l, err := m.Lock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Each kind of lock is counted under its mode, once, and how it ended.
func TestMetricsOfEachKind(t *testing.T) {
	c, r := observed(memlock.New())
	defer c.Close()
	ctx := t.Context()
	nop := func(context.Context) error { return nil }
	outer := take(t, ctx, c.Mutex("m"))
	take(t, outer.Context(ctx), c.Mutex("m")).Unlock()
	if _, err := c.Mutex("m").TryLock(ctx); !errors.Is(err, pawl.ErrHeld) {
		t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}
	outer.Unlock()
	for _, err := range []error{
		c.FairMutex("f").Do(ctx, nop), c.RWMutex("rw").Do(ctx, nop), c.RWMutex("rw").RLocker().Do(ctx, nop),
		c.Semaphore("s", 2).Do(ctx, nop), pawl.All(c.Mutex("a"), c.Mutex("b")).Do(ctx, nop),
		c.Election("e").Run(ctx, "", nop),
	} {
		if err != nil {
			t.Error(err)
		}
	}
	for range 2 {
		if _, err := pawl.Once(ctx, c, "once", time.Hour, func(context.Context) (int, error) {
			return 1,
				nil
		}); err != nil {
			t.Error(err)
		}
	}
	turn, err := c.Schedule("nightly", time.Hour).Try(ctx, time.Now().Truncate(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	turn.End(true)
	want := map[string]float64{
		"pawl.lock.acquire.duration mode=exclusive outcome=re-entered": 1,
		"pawl.lock.acquire.duration mode=exclusive outcome=held":       1,
		"pawl.lock.acquire.duration mode=once outcome=done":            1,
	}
	for mode, n := range map[string]float64{"exclusive": 4, "fair": 1, "write": 1, "read": 1, "permits": 1, "leader": 1,
		"once": 2} {
		want["pawl.lock.acquire.duration mode="+mode+" outcome=acquired"] = n
		want["pawl.lock.hold.duration mode="+mode+" outcome=released"] = n
	}
	same(t, read(t, r), want)
}

// Whoever waits and whoever holds is seen while it lasts, with its age.
func TestMetricsOfNow(t *testing.T) {
	c, r := observed(memlock.New())
	defer c.Close()
	ctx, stop := context.WithCancel(t.Context())
	l := take(t, ctx, c.Mutex("m"))
	time.Sleep(20 * time.Millisecond)
	ended := make(chan error, 3)
	for range cap(ended) {
		go func() { _, err := c.Mutex("m").Lock(ctx); ended <- err }()
	}
	var got map[string]float64
	testkit.Eventually(t, "three wait", func() bool {
		got = read(t, r)
		return got["pawl.lock.waiting mode=exclusive"] == 3
	})
	if held, waited := got["pawl.lock.active.age mode=exclusive"],
		got["pawl.lock.waiter.age mode=exclusive"]; held < 0.02 || waited <= 0 || waited >= held {
		t.Errorf("held for %v s, waited for %v s", held, waited)
	}
	if n := got["pawl.lock.active mode=exclusive"]; n != 1 {
		t.Errorf("%v are held", n)
	}
	stop()
	for range cap(ended) {
		<-ended
	}
	l.Unlock()
	same(t, read(t, r), map[string]float64{
		"pawl.lock.acquire.duration mode=exclusive outcome=acquired": 1,
		"pawl.lock.acquire.duration mode=exclusive outcome=canceled": 3,
		"pawl.lock.hold.duration mode=exclusive outcome=released":    1,
	})
}

// What goes wrong is notified with its reason, and so is a late write that a guard has stopped.
func TestMetricsOfTrouble(t *testing.T) {
	store := memlock.New()
	c, r := observed(store)
	defer c.Close()
	ctx := t.Context()
	var gate fence.Gate
	late := take(t, ctx, c.Mutex("m"))
	store.Expire("m")
	if err := gate.Claim("row", late); !errors.Is(err, fence.ErrStale) {
		t.Fatalf("%sgot %v, want ErrStale", testkit.ViolationIf(err == nil), err)
	}
	late.Unlock()
	l := take(t, ctx, c.Mutex("m"))
	store.Break(errors.New("connection reset"))
	testkit.Eventually(t, "a renewal has failed", func() bool {
		return read(t, r)["pawl.lock.renew.duration mode=exclusive outcome=error"] > 0
	})
	if err := l.Unlock(); !errors.Is(err, pawl.ErrUnknown) {
		t.Fatal(err)
	}
	store.Break(nil)
	got := read(t, r)
	for _, k := range []string{"pawl.lock.renew.duration mode=exclusive outcome=ok",
		"pawl.lock.renew.duration mode=exclusive outcome=error",
		"pawl.lock.backend.failures mode=exclusive request=renew"} {
		delete(got, k) // how many there are is not promised
	}
	same(t, got, map[string]float64{
		"pawl.lock.acquire.duration mode=exclusive outcome=acquired": 2,
		"pawl.lock.hold.duration mode=exclusive outcome=lost":        1,
		"pawl.lock.losses mode=exclusive reason=revoked":             1,
		"pawl.lock.hold.duration mode=exclusive outcome=unknown":     1,
		"pawl.lock.unknowns mode=exclusive request=unlock":           1, "pawl.fence.rejections mode=exclusive": 1,
	})
}

// A timeout is contention. A caller whose deadline passes in an outage is counted as an error.
func TestOutageIsNotCountedAsContention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memlock.New()
		c, r := observed(store)
		defer c.Close()
		impatient := c.With(pawl.Options{Wait: 500 * time.Millisecond}).Mutex("m")
		l := take(t, t.Context(), c.With(pawl.Options{TTL: time.Hour}).Mutex("m"))
		if _, err := impatient.Lock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
			t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
		}
		l.Unlock()
		store.Break(fmt.Errorf("connection refused: %w", driver.ErrNotDone))
		if _, err := impatient.Lock(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		same(t, read(t, r), map[string]float64{
			"pawl.lock.acquire.duration mode=exclusive outcome=acquired": 1,
			"pawl.lock.hold.duration mode=exclusive outcome=released":    1,
			"pawl.lock.acquire.duration mode=exclusive outcome=timeout":  1,
			"pawl.lock.acquire.duration mode=exclusive outcome=error":    1,
			"pawl.lock.backend.failures mode=exclusive request=lock":     1,
		})
	})
}

// forgetful is a backend that has lost its holds, without notifying their holders.
type forgetful struct{ *memlock.Driver }

func (forgetful) Renew(_ context.Context, holds []driver.Hold) []error {
	return slices.Repeat([]error{pawl.ErrNotHeld}, len(holds))
}

func TestRenewalOfARevokedLeaseIsNoBackendFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, r := observed(forgetful{memlock.New()})
		defer c.Close()
		l := take(t, t.Context(), c.Mutex("m"))
		time.Sleep(time.Minute)
		l.Unlock()
		same(t, read(t, r), map[string]float64{
			"pawl.lock.acquire.duration mode=exclusive outcome=acquired": 1,
			"pawl.lock.renew.duration mode=exclusive outcome=error":      1,
			"pawl.lock.hold.duration mode=exclusive outcome=lost":        1,
			"pawl.lock.losses mode=exclusive reason=revoked":             1,
		})
	})
}

func same(t *testing.T, got, want map[string]float64) {
	t.Helper()
	for k, n := range want {
		if got[k] != n {
			t.Errorf("%s: got %v, want %v", k, got[k], n)
		}
	}
	for k, n := range got {
		if _, ok := want[k]; !ok {
			t.Errorf("%s: got %v, want none", k, n)
		}
	}
}

// traced returns a backend whose client traces its requests, as those of Redis and databases do.
func traced(tracer trace.Tracer) driver.Driver {
	return testkit.WithFault(memlock.New(), func(ctx context.Context, c testkit.Call) error {
		ctx, s := tracer.Start(ctx, strings.ToLower(c.Method))
		defer s.End()
		return c.Send(ctx)
	})
}

// The spans of a lock are the caller's children, and the requests to the backend are theirs.
func TestSpans(t *testing.T) {
	out := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(out))
	tracer := provider.Tracer("test")
	c := pawlotel.Observe(pawl.New(traced(tracer)), &pawlotel.Options{TracerProvider: provider})
	defer c.Close()
	ctx, root := tracer.Start(t.Context(), "request")
	if err := c.Mutex("order:4711").Do(ctx, func(ctx context.Context) error {
		_, s := tracer.Start(ctx, "work")
		s.End()
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	root.End()
	names := map[trace.SpanID]string{}
	spans := out.GetSpans()
	for _, s := range spans {
		names[s.SpanContext.SpanID()] = s.Name
	}
	var got []string
	for _, s := range spans {
		got = append(got, names[s.Parent.SpanID()]+"/"+s.Name)
		if text := fmt.Sprint(s.Attributes, s.Events, s.Status); strings.Contains(text, "4711") {
			t.Errorf("the span %s names the lock: %s", s.Name, text)
		}
	}
	slices.Sort(got)
	if want := []string{"/request", "hold/release", "lock/try", "request/hold", "request/lock",
		"request/work"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A client that is no longer used does not stay registered with the meter.
func TestGaugesEndWithTheClient(t *testing.T) {
	c, r := observed(memlock.New())
	l, err := c.Mutex("a").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	hasGauges := func() bool {
		runtime.GC()
		var all metricdata.ResourceMetrics
		r.Collect(t.Context(), &all)
		return slices.ContainsFunc(all.ScopeMetrics[0].Metrics, func(m metricdata.Metrics) bool {
			return m.Name == "pawl.lock.active"
		})
	}
	for range 3 {
		if !hasGauges() {
			t.Fatal("the gauges ended while a lease is held")
		}
	}
	l.Unlock()
	c.Close()
	testkit.Eventually(t, "the gauges are unregistered", func() bool { return !hasGauges() })
}

func TestBlockedLockAmongManyRefusedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, backend := t.Context(), memlock.New()
		other := pawl.New(backend.Share())
		defer other.Close()
		c, r := observed(backend)
		defer c.Close()
		wantAge := func(want float64) {
			t.Helper()
			if got := read(t, r)["pawl.lock.blocked.age mode=exclusive"]; got != want {
				t.Errorf("blocked for %v s, want %v", got, want)
			}
		}
		leaked := take(t, ctx, other.Mutex("stock"))
		refuse := func() {
			for range 3 {
				time.Sleep(time.Second)
				c.Mutex("stock").TryLock(ctx)
			}
		}
		refuse()
		for i := range 5000 {
			name := fmt.Sprint("order:", i)
			l := take(t, ctx, other.Mutex(name))
			c.Mutex(name).TryLock(ctx)
			l.Unlock()
		}
		wantAge(2)
		time.Sleep(6 * time.Minute)
		wantAge(0)
		refuse()
		wantAge(2)
		leaked.Unlock()
		take(t, ctx, c.Mutex("stock")).Unlock()
		wantAge(0)
	})
}
