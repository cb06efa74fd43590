package differential_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/differential"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

const ttl = time.Minute

// faulty returns a backend in memory whose requests pass through fault.
func faulty(t *testing.T, fault testkit.Fault) differential.Backend {
	first := memlock.New()
	b := differential.Backend{TTL: ttl}
	for i, d := range []*memlock.Driver{first, first.Share()} {
		b.Drivers[i] = testkit.WithFault(d, fault)
		t.Cleanup(func() { d.Close() })
	}
	return b
}

func mustCheck(t *testing.T, b differential.Backend, p differential.Program) *differential.Difference {
	t.Helper()
	d, err := b.Check(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

var twoMutexes = differential.Program{{Op: "acquire", Kind: driver.Exclusive}, {Op: "acquire", Kind: driver.Exclusive}}

func TestSeedGivesOneProgramOfSupportedKinds(t *testing.T) {
	kinds := []driver.Kind{driver.Exclusive, driver.Write, driver.Once}
	for seed := range uint64(50) {
		p := differential.Generate(seed, kinds)
		if !slices.Equal(p, differential.Generate(seed, kinds)) {
			t.Fatalf("seed %d gives two programs", seed)
		}
		if slices.ContainsFunc(p, func(s differential.Step) bool { return s.Kind != 0 && !slices.Contains(kinds, s.Kind) }) {
			t.Fatalf("seed %d uses an unsupported kind: %v", seed, p)
		}
	}
}

func TestDifferenceIsShrunkAndCanBeReplayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := faulty(t, func(ctx context.Context, c testkit.Call) error {
			if c.Method == "Release" {
				return nil
			}
			return c.Send(ctx)
		})
		d := mustCheck(t, b, differential.Generate(1, []driver.Kind{driver.Exclusive}))
		if d == nil {
			t.Fatal("a driver that releases nothing passes")
		}
		d = b.Shrink(t.Context(), d)
		if len(d.Program) > 4 {
			t.Errorf("shrunk to %d steps: %v", len(d.Program), d)
		}
		p, err := differential.Parse(d.Program.String())
		if err != nil {
			t.Fatal(err)
		}
		if again := mustCheck(t, b, p); again == nil || again.Problem != d.Problem {
			t.Errorf("the replay found %v, want %q", again, d.Problem)
		}
	})
}

func TestPassingFailureIsNoDifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failures := 3
		b := faulty(t, func(ctx context.Context, c testkit.Call) error {
			if c.Method == "Try" && failures > 0 {
				failures--
				return context.DeadlineExceeded
			}
			return c.Send(ctx)
		})
		if d := mustCheck(t, b, twoMutexes); d != nil {
			t.Error(d)
		}
	})
}

func TestViolationCountsAlthoughItDoesNotRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		b := faulty(t, func(ctx context.Context, c testkit.Call) error {
			tries++
			if tries == 2 {
				*c.Grant = driver.Grant{Sent: driver.Now(), TTL: ttl, Span: 1}
				return nil
			}
			return c.Send(ctx)
		})
		if d := mustCheck(t, b, twoMutexes); d == nil || !d.Violation {
			t.Errorf("two holders of a mutex: got %v, want a violation", d)
		}
	})
}

func TestExpiryDuringAPauseIsNoViolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		b := faulty(t, func(_ context.Context, c testkit.Call) error {
			tries++
			if tries == 2 {
				time.Sleep(2 * ttl)
			}
			return c.Send(context.Background())
		})
		if d := mustCheck(t, b, twoMutexes); d != nil {
			t.Error(d)
		}
	})
}

func TestCancelledRunReleasesItsHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		released := false
		b := faulty(t, func(ctx context.Context, c testkit.Call) error {
			defer cancel()
			err := c.Send(ctx)
			released = released || c.Method == "Release" && err == nil
			return err
		})
		if d, err := b.Check(ctx, twoMutexes); d != nil || !errors.Is(err, context.Canceled) || !released {
			t.Errorf("got %v, %v; released: %v", d, err, released)
		}
	})
}

func TestBadProgramsAreRefused(t *testing.T) {
	for text, says := range map[string]string{
		`acquire`:                      "JSON array",
		`[{"op":"steal"}]`:             `no operation "steal"`,
		`[{"op":"renew","driver":2}]`:  "0 or 1",
		`[{"op":"release","pick":-1}]`: "negative",
	} {
		if _, err := differential.Parse(text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: got %v, want it to say %q", text, err, says)
		}
	}
}
