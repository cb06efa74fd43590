package recipes

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// backfill fills the ticks of a tenant from a process of its own.
func (a *invoicing) backfill(tenant string, ticks ...time.Time) error {
	locks := a.open()
	defer locks.Close()
	job, bill := a.Billing.job(locks, tenant)
	return Backfill(a.t.Context(), job, ticks, bill)
}

func wantRefusal(t *testing.T, err error, reason string) {
	t.Helper()
	if refusal, ok := errors.AsType[*pawl.TickError](err); !ok || refusal.Reason != reason {
		t.Errorf("got %v, want the reason %q", err, reason)
	}
}

// withNewTenant runs test when the nodes have started the job of a tenant that has missed the given three ticks.
func withNewTenant(t *testing.T, test func(t *testing.T, a *invoicing, ticks []time.Time)) {
	inFakeTime(t, nil, func(t *testing.T, a *invoicing) {
		a.until(80)
		a.setTenants("acme")
		a.deploy()
		a.until(81)
		test(t, a, []time.Time{a.at(24), a.at(48), a.at(72)})
	})
}

func TestBackfillFillsEachTickOnce(t *testing.T) {
	withNewTenant(t, func(t *testing.T, a *invoicing, ticks []time.Time) {
		a.setProvider(taking(20 * time.Minute))
		a.until(95.5) // The nodes' next tick becomes due meanwhile.
		var calls sync.WaitGroup
		for range 2 {
			calls.Go(func() {
				if err := a.backfill("acme", ticks...); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		a.must(a.backfill("acme", ticks...))

		a.until(121)
		a.wantBilled(each(acme, "1 2 3 4 5"))
		a.wantCalls("acme", 5)
		a.wantOutstanding("acme")
	})
}

func TestBackfillBeforeTheNodesKnowTheTenant(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.until(80)
		a.must(a.backfill("acme", a.at(24), a.at(48), a.at(72)))
		a.deploy()
		a.until(97)
		a.wantBilled(each(acme, "1 2 3 4"))
		a.wantOutstanding("acme")
	})
}

func TestBackfillIsRepeatedAfterMoreRunsThanTheHistoryLists(t *testing.T) {
	withNewTenant(t, func(t *testing.T, a *invoicing, ticks []time.Time) {
		a.must(a.backfill("acme", ticks[:2]...))
		a.until(14*24 + 1)
		a.must(a.backfill("acme", ticks...))
		a.wantBilled(each(acme, "1 2 3 4 5 6 7 8 9 10 11 12 13 14"))
	})
}

func TestBackfilledTickThatFailsIsOutstanding(t *testing.T) {
	withNewTenant(t, func(t *testing.T, a *invoicing, ticks []time.Time) {
		a.setProvider(providerDown)
		if err := a.backfill("acme", ticks...); err == nil {
			t.Error("the backfill has reported success")
		}
		a.setProvider(nil)
		a.until(14*24 + 1)
		wantRefusal(t, a.backfill("acme", ticks...), pawl.TickFailed)
		a.wantOutstanding("acme", "1")

		a.rerun(pawl.TickSelection{All: true})
		a.until(14*24 + 2)
		a.must(a.backfill("acme", ticks...))
		a.wantBilled(each(acme, "1 2 3 4 5 6 7 8 9 10 11 12 13 14"))
	})
}

func TestBackfillIsRepeatedAfterAShutdown(t *testing.T) {
	withNewTenant(t, func(t *testing.T, a *invoicing, ticks []time.Time) {
		a.setProvider(taking(20 * time.Minute))
		ctx, stop := context.WithTimeout(t.Context(), 30*time.Minute)
		defer stop()
		job, bill := a.Billing.job(a.operator, "acme")
		if err := Backfill(ctx, job, ticks, bill); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the end of the context", err)
		}
		a.wantBilled(each(acme, "1"))
		a.must(a.backfill("acme", ticks...))
		a.wantBilled(each(acme, "1 2 3"))
	})
}

func TestBackfillIsRepeatedAfterAPause(t *testing.T) {
	withNewTenant(t, func(t *testing.T, a *invoicing, ticks []time.Time) {
		a.pause()
		wantRefusal(t, a.backfill("acme", ticks...), pawl.TickPaused)
		wantRefusal(t, a.backfill("acme", ticks[2]), pawl.TickPaused)
		a.wantBilled(nil)
		a.resume()
		a.must(a.backfill("acme", ticks...))
		a.wantBilled(each(acme, "1 2 3"))
	})
}

func TestBackfillReachesBackThirtyTicks(t *testing.T) {
	inFakeTime(t, nil, func(t *testing.T, a *invoicing) {
		a.until(31*24 + 2)
		if err := a.backfill("acme", a.at(49)); !errors.Is(err, pawl.ErrInvalid) {
			t.Errorf("for a time that is no tick: %v", err)
		}
		wantRefusal(t, a.backfill("acme", a.at(24)), pawl.TickSkipped)
		a.must(a.backfill("acme", a.at(48)))
		a.wantBilled(each(acme, "2"))
	})
}
