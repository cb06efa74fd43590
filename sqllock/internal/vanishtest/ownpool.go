package vanishtest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// OwnPool lets statements without a response fill the pool that a driver has opened itself. Its user cannot change that
// pool, so no error may advise it.
func OwnPool(t *testing.T, s *sqltest.Server, open func(url string) driver.Driver) {
	const moreThanThePool = 30
	var silent atomic.Bool
	proxy := testkit.StartProxy(t, s.Addr)
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && silent.Load() && strings.Contains(string(data), "SELECT") {
			return testkit.Drop
		}
		return testkit.Pass
	})
	url := strings.Replace(s.URL, s.Addr, proxy.Addr, 1)
	if s.Driver == "pgx" {
		url += "&default_query_exec_mode=exec" // The proxy must see the text of each statement.
	}
	d := open(url)
	locks := pawl.New(d)
	defer locks.Close()

	silent.Store(true)
	var calls sync.WaitGroup
	defer calls.Wait()
	hold := newHold("own pool")
	hold.TTL = time.Minute
	for range moreThanThePool {
		calls.Go(func() { d.Renew(t.Context(), []driver.Hold{hold}) })
		calls.Go(func() {
			for range locks.List(t.Context(), "") {
			}
		})
	}
	defer proxy.Cut()
	defer silent.Store(false)
	time.Sleep(500 * time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err := locks.Inspect(ctx, "x")
	if !errors.Is(err, pawl.ErrUnavailable) || errors.Is(err, fault.ErrPoolExhausted) {
		t.Errorf("got %v, want ErrUnavailable without a word about the pool", err)
	}
}
