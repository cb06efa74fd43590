package vanishtest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// HungPrimary lets the address of a busy client lead to a server that accepts connections and never responds, and then to a
// healthy one. The connections to the first stay open. open returns a driver with a pool of at most seven connections.
func HungPrimary(t *testing.T, s *sqltest.Server, open func(proxied *sqltest.Server) driver.Driver) {
	const hang, recovery = 20 * time.Second, time.Minute
	hung, err := net.Listen("tcp", "127.0.0.1:0") // Only the kernel accepts, as for a paused process.
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	address := testkit.StartProxy(t, s.Addr)
	proxied := *s
	proxied.URL = strings.Replace(s.URL, s.Addr, address.Addr, 1)
	proxied.DSN = strings.Replace(s.DSN, s.Addr, address.Addr, 1)

	locks := pawl.New(open(&proxied))
	defer locks.Close()
	defer address.Close()
	lock := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		return locks.Mutex(fmt.Sprint("hung ", ids.Add(1))).Do(ctx, func(context.Context) error { return nil })
	}
	if err := lock(); err != nil {
		t.Fatal(err)
	}

	address.Retarget(hung.Addr().String())
	address.Forget()
	var calls sync.WaitGroup
	defer calls.Wait()
	for end := time.Now().Add(hang); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		calls.Go(func() { lock() })
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			locks.Inspect(ctx, "hung")
		})
	}

	address.Retarget(s.Addr)
	failedOver := time.Now()
	for err := lock(); err != nil; err = lock() {
		if time.Since(failedOver) > recovery {
			t.Fatalf("no lock for %v after the failover: %v", recovery, err)
		}
	}
	t.Logf("the first lock came %v after the failover", time.Since(failedOver).Round(time.Second))
}
