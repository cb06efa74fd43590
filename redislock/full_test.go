package redislock_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A job has run while the server filled up. If its minimum hold or its result were refused, it would run again.
func TestFullServerStoresWhatAReleaseKeeps(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--maxmemory-policy", "noeviction")
	raw := connect(t, s)
	for _, l := range layouts(t, s) {
		for _, kind := range l.kinds {
			h, err := tryOnce(t, l.d, driver.Hold{Kind: kind, Name: kind.String(), TTL: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			do(t, raw, "CONFIG", "SET", "maxmemory", "1")
			if err := l.d.Release(t.Context(), h, driver.End{Keep: time.Hour, Value: []byte("1")}); err != nil {
				t.Errorf("%s: Release of %s: %v", l.name, kind, err)
			}
			abandoned := driver.Hold{Kind: kind, Name: "free", ID: newUUID() + ":1", Permits: 1, TTL: time.Minute}
			if err := l.d.Release(t.Context(), abandoned, driver.End{}); !errors.Is(err, driver.ErrNotHeld) {
				t.Errorf("%s: Release of %s whose request may still arrive: %v", l.name, kind, err)
			}
			do(t, raw, "CONFIG", "SET", "maxmemory", "0")
			if kind == driver.Read {
				h.Kind = driver.Write
			}
			_, err = tryOnce(t, l.d, h)
			if held, ok := errors.AsType[*driver.HeldError](err); ok && held.Remaining > time.Minute {
				continue
			}
			if !errors.Is(err, driver.ErrDone) {
				t.Errorf("VIOLATION: %s: %s is not kept for an hour: %s", l.name, kind, say(err))
			}
		}
	}
}
