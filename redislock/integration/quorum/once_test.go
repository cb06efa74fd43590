package quorum_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redlock"
)

// The release of a vote from a failed attempt stores no result. If its response arrives after the hold has ended, the
// member must not count as one that has recorded the result.
func TestReleasedVoteIsNoRecord(t *testing.T) {
	t.Parallel()
	s, ctx := servers(t, 3), t.Context()
	request := func(id string) driver.Request {
		return driver.Request{Notify: func(driver.Signal) {},
			Hold: driver.Hold{Kind: driver.Once, Name: "job", ID: id, Permits: 1, TTL: time.Minute}}
	}
	enter := func(d driver.Driver, id string) driver.Place {
		place, err := d.Enter(ctx, request(id))
		if err != nil {
			t.Fatal(err)
		}
		return place
	}
	first, second, third := locktest.Open(t, s[0].URL, nil), locktest.Open(t, s[1].URL, nil),
		locktest.Open(t, s[2].URL, nil)
	releasing, recording := make(chan struct{}), make(chan struct{})
	recorded := testkit.WithFault(first, func(ctx context.Context, c testkit.Call) error {
		if c.Method == "Release" {
			close(recording)
		}
		return c.Send(ctx)
	})
	slow := testkit.WithFault(third, func(ctx context.Context, c testkit.Call) error {
		err := c.Send(ctx)
		if c.Method == "Release" {
			close(releasing)
			select {
			case <-recording:
			case <-ctx.Done():
			}
		}
		return err
	})
	q := redlock.New([]driver.Driver{recorded, second, slow}, &redlock.Options{Durable: true, MaxTTL: time.Minute,
		NodeTimeout: 20 * time.Second})
	defer q.Close()

	// Another contender has two votes, so the first attempt gets only that of the third member.
	for _, d := range []driver.Driver{first, second} {
		if _, err := enter(d, "other:1").Try(ctx, 1); err != nil {
			t.Fatal(err)
		}
	}
	place := enter(q, "mine:1")
	if _, err := place.Try(ctx, 1); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("%sthe first attempt returned %v", testkit.ViolationIf(err == nil), err)
	}
	<-releasing
	for _, d := range []driver.Driver{first, second} {
		if err := d.Release(ctx, request("other:1").Hold, driver.End{}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := place.Try(ctx, 1); err != nil {
		t.Fatal(err)
	}

	s[1].Kill()
	err := q.Release(ctx, request("mine:1").Hold, driver.End{Keep: time.Hour, Value: []byte("1")})
	if _, atThird := enter(third, "later:1").Try(ctx, 1); err == nil && !errors.Is(atThird, driver.ErrDone) {
		t.Error("VIOLATION: Release confirmed a result that only one of three members has")
	}
}
