package redislock_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Whatever somebody has written into the keys of a name, all calls return, and soon.
func FuzzKeys(f *testing.F) {
	f.Add(uint8(0), "kind", "exclusive", "7 5", "x")
	f.Add(uint8(1), "mode", "write", "7+", "-1")
	f.Add(uint8(2), "a:1", "1 2 3", "99999999999999999999", "")
	f.Add(uint8(3), "done", "", "\xff", "9")
	s := redistest.Start(f)
	raw := connect(f, s)
	var drivers []*redislock.Driver
	for _, query := range []string{"", "?layout=redisson"} {
		d, err := redislock.Open(f.Context(), s.URL+query, quiet(nil))
		if err != nil {
			f.Fatal(err)
		}
		f.Cleanup(func() { d.Close() })
		drivers = append(drivers, d)
	}
	f.Fuzz(func(t *testing.T, form uint8, field, value, token, limit string) {
		ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
		defer stop()
		do(t, raw, "FLUSHALL")
		for _, key := range []string{"x", "{x}:timeout", "pawl:{x}", "pawl:{x}:line", "pawl:{x}:due",
			"pawl:{x}:holds"} {
			switch command := [][]string{{"HSET", key, field, value, "limit", limit, "used", limit},
				{"SET", key, value}, {"ZADD", key, "1", field}, {"RPUSH", key, field}}; {
			case key == "pawl:{x}:due" || key == "pawl:{x}:holds":
				do(t, raw, command[(form>>2)%4]...)
			default:
				do(t, raw, command[form%4]...)
			}
		}
		do(t, raw, "SET", "pawl:{x}:token", token)
		do(t, raw, "SET", "pawl:clock", token)
		for _, d := range drivers {
			d.Inspect(ctx, "x")
			for _, kind := range testkit.AllKinds {
				a := newContender(t, d, kind, "x", noWait)
				if err := a.try(); err == nil {
					d.Release(ctx, a.r.Hold, driver.End{})
				}
				a.p.Leave(ctx)
			}
			if ctx.Err() != nil {
				t.Error("it took too long")
			}
		}
	})
}
