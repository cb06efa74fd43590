package server_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
)

// slowAddress returns an address of the server at which each connection gets its first byte after 2.5 s.
func (s product) slowAddress(t *testing.T) string {
	proxy := testkit.StartProxy(t, s.Addr)
	var links sync.Map
	proxy.Watch(nil, func(link *testkit.Link, _ testkit.Direction, _ []byte) testkit.Action {
		_, seen := links.LoadOrStore(link, true)
		if !seen {
			time.Sleep(2500 * time.Millisecond)
		}
		return testkit.Pass
	})
	return proxy.Addr
}

func TestOpenReachesASlowPrimaryAmongSeveralAddresses(t *testing.T) {
	t.Parallel()
	primary, standby := postgres(t), postgres(t)
	roletest.RestartAsStandby(t, standby.Server)
	refusing := testkit.StartProxy(t, primary.Addr)
	refusing.Refuse(true)
	for name, second := range map[string]string{"slow": primary.slowAddress(t), "refusing": refusing.Addr, "standby": standby.Addr} {
		t.Run(name, func(t *testing.T) {
			ctx := within(t, time.Minute)
			backend, err := sqllock.Open(ctx, strings.Replace(primary.URL, primary.Addr, primary.slowAddress(t)+","+second, 1), nil)
			check(t, err)
			locks := pawl.New(backend)
			defer locks.Close()
			check(t, locks.Mutex(name).Do(ctx, func(context.Context) error { return nil }))
		})
	}
}
