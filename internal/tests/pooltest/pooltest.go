// Package pooltest checks the errors of a client whose driver shares a pool of connections with the application.
package pooltest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

const (
	exhausted = "is exhausted" // is in the text of every driver's error
	deadline  = time.Second
)

// Full checks that every call names a full pool, and has no unknown outcome unless its request may still be sent. fill
// calls its argument while all connections of d's pool are in use. Full closes d.
func Full(t *testing.T, d driver.Driver, fill func(while func())) {
	t.Helper()
	locks := pawl.New(d)
	defer locks.Close()
	held, err := locks.With(pawl.Options{TTL: 10 * time.Minute}).Mutex("held").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Unlock()
	info, err := locks.Inspect(t.Context(), "held")
	if err != nil {
		t.Fatal(err)
	}
	brief := locks.With(pawl.Options{TTL: 3 * time.Second})
	calls := []struct {
		name    string
		callers int // those after the first wait behind its request
		call    func(context.Context) error
	}{
		{"TryLock", 3, func(context.Context) error { return locks.Mutex("a").TryDo(t.Context(), nothing) }},
		{"Lock with a deadline", 3, func(ctx context.Context) error { return locks.Mutex("b").Do(ctx, nothing) }},
		{"Lock", 1, func(context.Context) error { return brief.Mutex("c").Do(t.Context(), nothing) }},
		{"Steal", 1, func(ctx context.Context) error { return locks.Steal(ctx, "held", info.Holders[0]) }},
		{"Inspect", 1, func(ctx context.Context) error {
			_, err := locks.Inspect(ctx, "held")
			return err
		}},
	}
	fill(func() {
		for _, c := range calls { // one name at a time: a request that shares a script with others may still be sent
			var wg sync.WaitGroup
			for range c.callers {
				wg.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), deadline)
					defer cancel()
					err := c.call(ctx)
					if !namesPool(err) || !errors.Is(err, pawl.ErrUnavailable) || errors.Is(err, pawl.ErrUnknown) {
						t.Errorf("%s: got %v, want ErrUnavailable that names the pool, without ErrUnknown", c.name, err)
					}
				})
			}
			wg.Wait()
		}
		if err := held.Unlock(); !namesPool(err) || !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("Unlock, which continues in the background: got %v, want ErrUnknown that names the pool", err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	all := pawl.All(locks.Mutex("a"), locks.Mutex("b"), locks.Mutex("c"), locks.Mutex("held"))
	if err := all.Do(ctx, nothing); err != nil {
		t.Errorf("when the pool has room again: %v", err)
	}
}

// Silent checks that a pool of one is not blamed while its connection waits for the server. freeze makes the server stop
// responding. Silent closes d.
func Silent(t *testing.T, d driver.Driver, freeze func() (resume func())) {
	t.Helper()
	locks := pawl.New(d)
	defer locks.Close()
	if err := locks.Mutex("a").Do(t.Context(), nothing); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // The first call starts a cleanup, which would keep the connection and really fill the pool.
	defer freeze()()
	err := locks.Mutex("b").TryDo(t.Context(), nothing)
	if namesPool(err) || !errors.Is(err, pawl.ErrUnavailable) || !errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("TryLock: got %v, want ErrUnavailable and ErrUnknown without a word about the pool", err)
	}
}

func namesPool(err error) bool      { return strings.Contains(fmt.Sprint(err), exhausted) }
func nothing(context.Context) error { return nil }
