package pawlotel_test

import (
	"context"
	"fmt"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
	pawlotel "github.com/pawl-lock/pawl/otel"
)

// Metrics and spans go to the global providers, which the program sets up once with otel.SetMeterProvider and
// otel.SetTracerProvider. docs/operations/monitoring.md shows that for Prometheus.
func ExampleObserve() {
	locks := pawlotel.Observe(pawl.New(memlock.New()), nil)
	defer locks.Close()

	stock := locks.With(pawl.Options{Group: "stock:{id}"}) // the attribute; lock names never are one
	err := stock.Mutex("stock:1001").Do(context.Background(), func(context.Context) error { return nil })
	fmt.Println(err)
	// Output: <nil>
}
