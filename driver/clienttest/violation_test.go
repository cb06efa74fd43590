package clienttest_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const marker = "VIOLATION:"

func caseNamed(t *testing.T, name string) clienttest.Case {
	t.Helper()
	cases := clienttest.Cases()
	i := slices.IndexFunc(cases, func(cs clienttest.Case) bool { return cs.String() == name })
	if i < 0 {
		t.Fatalf("there is no case %q", name)
	}
	return cases[i]
}

// asOnAServer makes a case judge as it does in real time. The test still runs it in a bubble.
func asOnAServer(h clienttest.Harness) clienttest.Harness {
	h.Bubble = nil
	return h
}

func TestOnlySafetyFailuresAreMarked(t *testing.T) {
	for _, c := range []struct {
		name, fault string
		hooks       hooks
		marked      bool
	}{
		{"loss/in time", "two valid leases", promisesTooMuch, true},
		{"loss/of a reader", "two valid leases", promisesTooMuch, true},
		{"loss/told by Do", "valid after the TTL", promisesTooMuch, true},
		{"all/one lost ends the work", "valid after the TTL", promisesTooMuch, true},
		{"exclusion/try", "two holders", private, true},
		{"all/a failed try keeps none", "two holders", private, true},
		{"detach/to another client", "two holders", private, true},
		{"waiting/an unlock wakes", "two holders", private, true},
		{"election/resigning passes on", "two leaders", private, true},
		{"fence/a late write", "equal tokens", forgetsToken, true},
		{"once/a result that is too large", "two runs", recordsNothing, true},
		{"option/a minimum", "free too early", keepsNothing, true},
		{"once/a crash before the record", "equal tokens", forgetsToken, true},
		{"schedule/by another scheduler", "two runs", recordsNothing, true},
		{"told/a result that was found", "two runs", recordsNothing, true},
		{"loss/in time", "no expiry", neverExpires, false},
		{"exclusion/try", "no release", neverReleases, false},
		{"exclusion/try", "an error in place of a refusal", fails, false},
		{"waiting/an unlock wakes", "no notification", tellsNobody, false},
		{"waiting/an unlock wakes", "an error in place of a refusal", fails, false},
	} {
		t.Run(c.name+"/"+c.fault, func(t *testing.T) {
			rec := check(t, caseNamed(t, c.name), asOnAServer(harness(c.hooks)))
			if !rec.Failed() || strings.Contains(rec.Text(), marker) != c.marked {
				t.Errorf("want a failure that is marked: %v, got:\n%s", c.marked, rec.Text())
			}
		})
	}
}

// A hold with a long TTL may end during a stall, but a lease must then know of its loss.
func TestStallExcusesOnlyAnExpiry(t *testing.T) {
	for name, c := range map[string]struct {
		hooks  hooks
		marked bool
	}{
		"all/a failed try keeps none": {private, false},
		"all/several kinds":           {private, false},
		"loss/in time":                {promisesTooMuch, true},
	} {
		t.Run(name, func(t *testing.T) {
			h := asOnAServer(harness(c.hooks))
			open := h.Open
			h.Open = func(t testing.TB) driver.Driver {
				time.Sleep(20 * time.Second) // Two clients take longer than the long TTL.
				return open(t)
			}
			rec := check(t, caseNamed(t, name), h)
			if !rec.Failed() || strings.Contains(rec.Text(), marker) != c.marked {
				t.Errorf("want a failure that is marked: %v, got:\n%s", c.marked, rec.Text())
			}
		})
	}
}

// queuesOneLate makes the backend tell the first waiter that it is queued, and queue it only after the others. Each
// waiter's grant then takes delay.
func queuesOneLate(h clienttest.Harness, delay time.Duration) clienttest.Harness {
	var tries atomic.Int64
	open := h.Open
	h.Open = func(t testing.TB) driver.Driver {
		return testkit.WithFault(open(t), func(ctx context.Context, call testkit.Call) error {
			if call.Method == "Try" && tries.Add(1) == 2 { // The first is the holder's.
				return &driver.HeldError{Again: 100 * time.Millisecond}
			}
			err := call.Send(ctx)
			if call.Method == "Try" && err == nil {
				time.Sleep(delay)
			}
			return err
		})
	}
	return h
}

func TestOneRoundOutOfOrder(t *testing.T) {
	for _, name := range []string{"waiting/first come, first served", "fault/the turn in a fair line", "fault/the turn of a candidate"} {
		for _, c := range []struct {
			when    string
			harness clienttest.Harness
			fails   bool
		}{
			{"in fake time", queuesOneLate(harness(hooks{}), time.Second/2), true},
			{"on a fast machine", queuesOneLate(asOnAServer(harness(hooks{})), 0), true},
			{"on a slow machine", queuesOneLate(asOnAServer(harness(hooks{})), time.Second/2), false},
		} {
			t.Run(name+"/"+c.when, func(t *testing.T) {
				c.harness.Slack = 10 * time.Second
				rec := check(t, caseNamed(t, name), c.harness)
				if rec.Failed() != c.fails || c.fails && !strings.Contains(rec.Text(), "were served as") {
					t.Errorf("want a failure of the order: %v, got:\n%s", c.fails, rec.Text())
				}
			})
		}
	}
}
