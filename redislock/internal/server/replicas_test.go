package server_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests put requests with Options.Replicas into one script, on a real primary with one replica.

// replicated is that primary, with a driver that waits for the replica and one that does not.
type replicated struct {
	t                *testing.T
	primary, replica *redistest.Server
	server           *server.Server // of confirming
	confirming       *redislock.Driver
	other            *redislock.Driver
}

// eachLayout runs f in parallel for both layouts.
func eachLayout(t *testing.T, f func(t *testing.T, r *replicated)) {
	t.Parallel()
	for _, layout := range []redislock.LayoutName{redislock.Own, redislock.Redisson} {
		t.Run(string(layout), func(t *testing.T) {
			t.Parallel()
			f(t, newReplicated(t, layout))
		})
	}
}

func newReplicated(t *testing.T, layout redislock.LayoutName) *replicated {
	r := &replicated{t: t, primary: redistest.Start(t, "--repl-diskless-sync-delay", "0")}
	r.replica = redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(r.primary.Port()))
	r.primary.InStep()
	t.Cleanup(r.replica.Cont)

	open := func(ctx context.Context, o server.Options) (*server.Server, error) {
		r.server = server.New(connect(t, r.primary.Addr, ""), o)
		return r.server, r.server.Verify(ctx)
	}
	var err error
	r.confirming, err = redislock.Open(t.Context(), open, layout, &redislock.Options{Replicas: 1, NoMessages: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.confirming.Close() })
	r.other = redislock.New(connect(t, r.primary.Addr, ""), nil, layout, &redislock.Options{NoMessages: true})
	t.Cleanup(func() { r.other.Close() })
	return r
}

// holdOf returns the hold "name/owner".
func holdOf(hold string, ttl time.Duration) driver.Hold {
	name, owner, _ := strings.Cut(hold, "/")
	return driver.Hold{Kind: driver.Exclusive, Name: name, ID: "client:" + name + owner, Permits: 1, TTL: ttl}
}

func (r *replicated) try(d *redislock.Driver, h driver.Hold) error {
	place, err := d.Enter(r.t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
	if err != nil {
		return err
	}
	_, err = place.Try(r.t.Context(), 1)
	return err
}

// acquireUnconfirmed acquires holds for an hour. A later request with a shorter TTL finds nothing to extend.
func (r *replicated) acquireUnconfirmed(holds ...string) {
	r.t.Helper()
	for _, hold := range holds {
		if err := r.try(r.other, holdOf(hold, time.Hour)); err != nil {
			r.t.Fatal(err)
		}
	}
}

// tryTogether requests the holds in one script, in this order, and returns the error of each.
func (r *replicated) tryTogether(holds ...string) map[string]error {
	errs := make([]error, len(holds))
	var calls []func()
	for i, hold := range holds {
		calls = append(calls, func() { errs[i] = r.try(r.confirming, holdOf(hold, time.Minute)) })
	}
	r.server.Together(calls...)
	byHold := map[string]error{}
	for i, hold := range holds {
		byHold[hold] = errs[i]
	}
	return byHold
}

// wantHolds checks how many holds each of the names has at the primary.
func (r *replicated) wantHolds(want int, names ...string) {
	r.t.Helper()
	for _, name := range names {
		report, err := r.other.Inspect(r.t.Context(), name)
		if err != nil || len(report.Holds) != want {
			r.t.Errorf("%s has the holds %+v (%v), want %d", name, report.Holds, err, want)
		}
	}
}

func (r *replicated) wantRefusal(err error) {
	r.t.Helper()
	if _, held := errors.AsType[*driver.HeldError](err); !held {
		r.t.Errorf("%sthe request for a held name: %v", testkit.ViolationIf(err == nil), err)
	}
}

func TestMergedGrantsShareOneWait(t *testing.T) {
	eachLayout(t, func(t *testing.T, r *replicated) {
		r.acquireUnconfirmed("held/x")
		r.tryTogether("warm/x") // loads the script
		r.primary.Do("CONFIG", "RESETSTAT")
		errs := r.tryTogether("a/x", "held/y", "b/x", "c/x")
		if err := errors.Join(errs["a/x"], errs["b/x"], errs["c/x"]); err != nil {
			t.Fatal(err)
		}
		r.wantRefusal(errs["held/y"])
		if stats := r.primary.Do("INFO", "commandstats"); !strings.Contains(stats, "cmdstat_wait:calls=1,") {
			t.Errorf("want one WAIT in %s", stats)
		}
		if keys := r.replica.Do("KEYS", "*c*"); !strings.Contains(keys, `"c"`) && !strings.Contains(keys, "{c}") {
			t.Errorf("VIOLATION: the replica lacks a hold that it has confirmed: %s", keys)
		}
	})
}

// A grant that is sent again may write nothing, and a refusal writes nothing. Since Redis 7.2, WAIT would then succeed at
// once, because it counts only the writes of its connection.
func TestMergedResentGrantWaitsForReplicas(t *testing.T) {
	for _, order := range [][]string{{"resent/x", "held/y"}, {"held/y", "resent/x"}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			eachLayout(t, func(t *testing.T, r *replicated) {
				r.replica.Stop()
				r.acquireUnconfirmed("resent/x", "held/x")
				errs := r.tryTogether(order...)
				if err := errs["resent/x"]; !errors.Is(err, driver.ErrNotDone) {
					t.Errorf("%sa hold that no replica has: %v", testkit.ViolationIf(err == nil), err)
				}
				r.wantRefusal(errs["held/y"])
			})
		})
	}
}

func TestMergedGrantsAreReleasedIfTooFewReplicasConfirm(t *testing.T) {
	eachLayout(t, func(t *testing.T, r *replicated) {
		r.acquireUnconfirmed("held/x")
		r.replica.Stop()
		for _, holds := range [][]string{{"a/x", "b/x"}, {"a/y", "held/y", "b/y"}} { // The fast path takes the first.
			for hold, err := range r.tryTogether(holds...) {
				if hold == "held/y" {
					r.wantRefusal(err)
				} else if !errors.Is(err, driver.ErrNotDone) || !strings.Contains(err.Error(), "only 0 of 1 replicas") {
					t.Errorf("%s%s, which no replica has: %v", testkit.ViolationIf(err == nil), hold, err)
				}
			}
			r.wantHolds(0, "a", "b")
			r.wantHolds(1, "held")
		}
	})
}

// The write for a resent grant fails too, and must not fail the script.
func TestMergedRefusalStaysOneWhileWritesAreRefused(t *testing.T) {
	eachLayout(t, func(t *testing.T, r *replicated) {
		r.replica.Stop()
		r.acquireUnconfirmed("resent/x", "held/x")
		r.primary.Do("CONFIG", "SET", "min-replicas-to-write", "2")
		errs := r.tryTogether("held/y", "free/x", "resent/x")
		r.wantRefusal(errs["held/y"])
		for _, hold := range []string{"free/x", "resent/x"} {
			if errs[hold] == nil {
				t.Errorf("VIOLATION: %s was granted without a replica", hold)
			}
		}
	})
}

func TestMergedGrantsAreReleasedIfWaitIsDenied(t *testing.T) {
	eachLayout(t, func(t *testing.T, r *replicated) {
		r.acquireUnconfirmed("held/x")
		r.primary.Do("ACL", "SETUSER", "default", "-wait")
		errs := r.tryTogether("a/x", "held/y", "b/x")
		for _, hold := range []string{"a/x", "b/x"} {
			if err := errs[hold]; !errors.Is(err, driver.ErrDenied) {
				t.Errorf("%s%s: %v", testkit.ViolationIf(err == nil), hold, err)
			}
		}
		r.wantRefusal(errs["held/y"])
		r.wantHolds(0, "a", "b")
	})
}

// The second script repeats the releases, and finds nothing left to write.
func TestMergedMinimumHoldsWaitForReplicas(t *testing.T) {
	eachLayout(t, func(t *testing.T, r *replicated) {
		holds := []string{"a/x", "b/x"}
		if errs := r.tryTogether(holds...); errs["a/x"] != nil || errs["b/x"] != nil {
			t.Fatal(errs)
		}
		r.replica.Stop()
		unconfirmed := func() bool {
			errs := make([]error, len(holds))
			var calls []func()
			for i, hold := range holds {
				calls = append(calls, func() {
					errs[i] = r.confirming.Release(t.Context(), holdOf(hold, time.Minute), driver.End{Keep: time.Hour})
				})
			}
			r.server.Together(calls...)
			for _, err := range errs {
				if err == nil || errors.Is(err, driver.ErrNotHeld) {
					t.Fatalf("VIOLATION: the release of a minimum hold that no replica has: %v", err)
				}
			}
			_, responded := errors.AsType[*server.ReplicationError](errs[0]) // and not a closed connection
			return responded
		}
		testkit.Eventually(t, "unconfirmed releases", unconfirmed)
		r.primary.Do("CLIENT", "KILL", "TYPE", "normal") // A new connection has made no write.
		testkit.Eventually(t, "unconfirmed repetitions", unconfirmed)
	})
}

// PEXPIRE of a missing key is no write.
func TestRenewalOfAReaderWithoutItsTokenWaitsForReplicas(t *testing.T) {
	t.Parallel()
	r := newReplicated(t, redislock.Redisson)
	r.replica.Stop()
	h := holdOf("orders/x", 30*time.Second)
	h.Kind = driver.Read
	if err := r.try(r.other, h); err != nil {
		t.Fatal(err)
	}
	if deleted := r.primary.Do("DEL", "pawl:java:{orders}:tokens"); !strings.Contains(deleted, "1") {
		t.Fatalf("DEL: %s", deleted)
	}
	h.TTL = time.Second
	if err := r.confirming.Renew(t.Context(), []driver.Hold{h})[0]; err == nil {
		t.Error("VIOLATION: a hold that no replica has was renewed")
	}
}
