package redislock_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// layout is a driver of one layout, and the kinds that it has.
type layout struct {
	name string
	d    interface {
		driver.Driver
		driver.Inspector
		driver.Raiser
	}
	kinds []driver.Kind
}

// layouts opens a driver of each layout. They share no keys.
func layouts(t *testing.T, s *redistest.Server) []layout {
	d, err := plain.Open(t.Context(), s.URL, &plain.Options{Prefix: "plain:", Fenced: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return []layout{
		{"pawl", locktest.Open(t, s.URL, nil), testkit.AllKinds},
		{"redisson", openRedisson(t, s.URL, &redislock.Options{Prefix: "java:"}), testkit.AllKinds[:5]},
		{"plain", d, testkit.AllKinds[:1]},
	}
}

// A demoted primary has a copy that may be stale, so no call may report what it finds there.
func TestDemotedPrimaryGivesNoResult(t *testing.T) {
	t.Parallel()
	nobody, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	s := redistest.Start(t)
	all, ctx := layouts(t, s), t.Context()
	for _, l := range all {
		if _, err := tryOnce(t, l.d, driver.Hold{Kind: driver.Exclusive, Name: "held", TTL: time.Hour}); err != nil {
			t.Fatal(err)
		}
	}
	once, err := tryOnce(t, all[0].d, driver.Hold{Kind: driver.Once, Name: "done", TTL: time.Hour})
	if err == nil {
		err = all[0].d.Release(ctx, once, driver.End{Keep: time.Hour, Value: []byte("1")})
	}
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(nobody)
	s.Do("REPLICAOF", host, port)

	for _, l := range all {
		refused := func(what string, err error) {
			t.Helper()
			if !strings.Contains(fmt.Sprint(err), "READONLY") {
				t.Errorf("%s: %s at a replica: %v", l.name, what, err)
			}
		}
		for _, name := range []string{"held", "free"} {
			_, err := l.d.Inspect(ctx, name)
			refused("Inspect of "+name, err)
		}
		var listErr error
		for _, err := range l.d.List(ctx, "nothing") {
			listErr = err
		}
		refused("List", listErr)
		for _, kind := range l.kinds {
			h, err := tryOnce(t, l.d, driver.Hold{Kind: kind, Name: "held", TTL: time.Hour})
			refused("Try of "+kind.String(), err)
			refused("Renew of "+kind.String(), l.d.Renew(ctx, []driver.Hold{h})[0])
			refused("Raise of "+kind.String(), l.d.Raise(ctx, h, 1))
			h.Token = 1
			refused("Release of "+kind.String(), l.d.Release(ctx, h, driver.End{}))
		}
		if d, ok := l.d.(driver.Resizer); ok {
			refused("Resize", d.Resize(ctx, "free", 2))
		}
	}
	if _, err := tryOnce(t, all[0].d, once); !strings.Contains(fmt.Sprint(err), "READONLY") {
		t.Errorf("the result of a Once at a replica: %v", err)
	}
}
