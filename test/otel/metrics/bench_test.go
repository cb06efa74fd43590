//go:build unix

package metrics_test

import (
	"context"
	"slices"
	"syscall"
	"testing"

	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	tracenoop "go.opentelemetry.io/otel/trace/noop"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
	pawlotel "github.com/pawl-lock/pawl/otel"
)

// BenchmarkListeners is a Lock and an Unlock over a backend that costs next to nothing, with nobody listening, with a
// listener that does nothing, with metrics, and with spans that are all sampled. They take turns, and what counts is
// the processor time, the garbage collector's included: so what else the machine does falls on all alike.
func BenchmarkListeners(b *testing.B) {
	base := pawl.New(memlock.New())
	defer base.Close()
	meters := metric.NewMeterProvider(metric.WithReader(metric.NewManualReader()))
	variants := []struct {
		name string
		c    *pawl.Client
	}{
		{"none", base},
		{"empty", base.With(pawl.Options{OnEvent: func(pawl.Event) {}})},
		{"metrics", pawlotel.Observe(base, &pawlotel.Options{MeterProvider: meters,
			TracerProvider: tracenoop.NewTracerProvider()})},
		{"spans", pawlotel.Observe(base, &pawlotel.Options{MeterProvider: noop.NewMeterProvider(),
			TracerProvider: sdktrace.NewTracerProvider()})},
	}
	const batch = 5000
	took := make([][]float64, len(variants))
	for b.Loop() {
		for i, v := range variants {
			took[i] = append(took[i], cycles(b, v.c, batch))
		}
	}
	none := median(took[0])
	for i, v := range variants {
		b.ReportMetric(median(took[i]), v.name+"-ns/cycle")
		if i > 0 {
			b.ReportMetric(median(took[i])/none, v.name+"/none")
		}
	}
}

func cycles(b *testing.B, c *pawl.Client, n int) float64 {
	m := c.Mutex("x")
	begin := used()
	for range n {
		l, err := m.Lock(context.Background())
		if err != nil {
			b.Fatal(err)
		}
		l.Unlock()
	}
	return float64(used()-begin) / float64(n)
}

func median(all []float64) float64 {
	slices.Sort(all)
	return all[len(all)/2]
}

// used is the processor time of this process so far, in nanoseconds.
func used() int64 {
	var r syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return r.Utime.Nano() + r.Stime.Nano()
}
