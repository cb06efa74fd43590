package recipes

import (
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

func (a *invoicing) await(what string, done func() bool) {
	a.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			a.t.Fatalf("timed out waiting for %s; the invoices are %q", what, a.billed())
		}
	}
}

// awaitAttempt waits until that attempt has ended for each tenant, and checks its outcome.
func (a *invoicing) awaitAttempt(tenants []string, attempt int, outcome string) {
	a.t.Helper()
	for _, tenant := range tenants {
		a.await("the run of tenant "+tenant, func() bool { return a.job(tenant).Last.Attempt >= attempt })
		if last := a.job(tenant).Last; last.Outcome != outcome {
			a.t.Errorf("the last run of tenant %s is %+v, want the outcome %q", tenant, last, outcome)
		}
	}
}

// The invoices are in PostgreSQL. Three periods are backfilled with a bug, and the first is redone despite a pause.
func TestTenantsOnServers(t *testing.T) {
	for _, backend := range []string{"postgres", "redis"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			server := sqltest.StartPostgres(t)
			url := server.URL
			if backend == "redis" {
				url = "redis://" + redistest.Start(t).Addr
			}
			open := func() *pawl.Client {
				locks, err := Open(t.Context(), url)
				if err != nil {
					t.Fatal(err)
				}
				return locks
			}
			tenants := numbered(8)
			a := newInvoicing(t, server.DB(), fence.PostgreSQL, open, tenants)

			// No tick becomes due during the test.
			first := time.Now().UTC().Truncate(time.Hour).Add(-60 * time.Hour)
			ticks := []time.Time{first, first.Add(24 * time.Hour), first.Add(48 * time.Hour)}
			a.Plan = daily(first.Sub(first.Truncate(24 * time.Hour)))
			a.Period = func(tick time.Time) string { return fmt.Sprint(1 + int(tick.Sub(first).Hours())/24) }
			a.Write = a.write(wrong)
			a.deploy()
			for _, tenant := range tenants {
				a.await("the job of tenant "+tenant, func() bool { return !a.job(tenant).Next.IsZero() })
				a.must(a.backfill(tenant, ticks...))
				a.must(a.backfill(tenant, ticks...))
			}
			a.wantBilled(each(tenants, "1:wrong 2:wrong 3:wrong"))

			// The job is paused while all runs of the redo wait for a permit.
			a.deployFix("1", 1)
			var permits []*pawl.Lease
			for range 5 {
				permit, err := a.operator.Semaphore("invoice-runs", 5).Lock(t.Context())
				a.must(err)
				permits = append(permits, permit)
			}
			redo := pawl.TickSelection{Tick: first, Succeeded: true}
			a.rerun(redo)
			for _, tenant := range tenants {
				a.await("the redo of tenant "+tenant, func() bool { return a.job(tenant).Running != nil })
			}
			a.pause()
			for _, permit := range permits {
				a.must(permit.Unlock())
			}
			a.awaitAttempt(tenants, 2, pawl.OutcomeFailed)
			a.wantBilled(each(tenants, "1:wrong 2:wrong 3:wrong"))
			for _, tenant := range tenants {
				a.wantOutstanding(tenant, "1")
			}

			a.resume()
			a.rerun(pawl.TickSelection{All: true})
			a.awaitAttempt(tenants, 3, pawl.OutcomeSucceeded)
			a.wantBilled(each(tenants, "1x2 2:wrong 3:wrong"))

			redo.Attempt = new(3)
			a.rerun(redo)
			a.awaitAttempt(tenants, 4, pawl.OutcomeSucceeded)
			a.wantBilled(each(tenants, "1x2 2:wrong 3:wrong"))
		})
	}
}
