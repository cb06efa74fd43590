package recipes

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

var acme = []string{"acme"}

// An invoice takes 20 minutes, so 20 tenants take longer than the MaxHold of a permit.
func TestTenantsComeGoAndReturn(t *testing.T) {
	inFakeTime(t, append(numbered(20), "returns", "disputed", "leaves"), func(t *testing.T, a *invoicing) {
		a.setProvider(taking(20 * time.Minute))
		a.deploy()
		a.until(1)
		a.must(a.operator.PauseJob(t.Context(), "invoice:disputed", "operator", "a dispute"))
		a.switchTenant("disputed", true)

		a.until(24.1) // A tenant is switched off in the middle of its run, which a deployment then interrupts.
		a.switchTenant("returns", false)
		a.deploy()
		a.until(30)
		a.switchTenant("returns", true)

		a.update(func() { a.listErr = errors.New("connection refused") })
		a.until(31)
		a.update(func() { a.listErr = nil })
		a.setTenants(append(numbered(20), "returns", "disputed", "comes")...)
		a.until(32)
		a.must(RemoveTenant(t.Context(), a.operator, "leaves"))
		a.until(51)

		want := each(numbered(20), "1 2")
		want["returns"], want["leaves"], want["comes"] = "1 2", "1", "2"
		a.wantBilled(want)
		a.update(func() {
			if a.most != 5 {
				t.Errorf("VIOLATION: %d ran at a time, want 5", a.most)
			}
		})
		for job, err := range a.operator.Jobs(t.Context(), "") {
			// The run of "returns" may have got a permit that the deployment released.
			failed := job.LastFailure != nil && !strings.Contains(job.LastFailure.Error, "was paused")
			if err != nil || job.Name == "invoice:leaves" || failed {
				t.Errorf("got the job %+v, %v", job, err)
			}
		}
	})
}

func TestTwoTicksOfOnePeriodBillItOnce(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.deploy()
		a.until(26)
		a.Plan = daily(4 * time.Hour)
		a.deploy()
		a.until(29)
		if last := a.job("acme").LastSuccess; !last.Tick.Equal(a.at(28)) {
			t.Errorf("the last success is %+v, want the edited plan's tick", last)
		}
		a.until(53)
		a.wantBilled(each(acme, "1 2"))
	})
}

func TestLateRerunFindsItsPeriodBilled(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.setProvider(providerDown)
		a.deploy()
		a.until(26)
		a.Plan = daily(4 * time.Hour)
		a.deploy()
		a.until(27.9)
		a.shutDown()
		a.setProvider(nil)
		a.deploy()
		a.until(29)
		a.wantBilled(each(acme, "1"))

		// The database's clock is not fake, so the record is made older instead.
		a.exec("UPDATE pawl_once SET ends = ends - $1", (50 * 365 * 24 * time.Hour).Milliseconds())
		_, err := a.Records.Sweep(t.Context(), a.DB)
		a.must(err)
		a.wantOutstanding("acme", "1")
		a.rerun(pawl.TickSelection{All: true})
		a.until(30)
		a.wantOutstanding("acme")
		a.wantBilled(each(acme, "1"))
	})
}

// deployFix takes the first step of "Redo a period".
func (a *invoicing) deployFix(period string, revision int) {
	a.Write, a.Revisions = a.write(right), map[string]int{period: revision}
	a.deploy()
}

func TestPeriodIsRedoneOnce(t *testing.T) {
	tenants := numbered(12)
	inFakeTime(t, tenants, func(t *testing.T, a *invoicing) {
		redo := pawl.TickSelection{Tick: a.at(24), Succeeded: true}
		a.setProvider(taking(10 * time.Minute))
		a.Write = a.write(wrong)
		a.deploy()
		a.until(30)
		a.deployFix("1", 1)
		a.until(50)
		a.wantBilled(each(tenants, "1:wrong 2"))

		a.rerun(redo)
		a.until(50.25) // Five are done, five are at work, and two wait.
		a.rerun(redo)
		a.deploy()
		a.until(52)
		a.wantBilled(each(tenants, "1x2 2"))

		a.rerun(redo)
		a.until(53)
		for _, tenant := range tenants { // Even a further run writes nothing.
			redo.Attempt = new(a.job(tenant).Last.Attempt)
			_, err := a.operator.RerunTicks(t.Context(), "invoice:"+tenant, redo)
			a.must(err)
		}
		a.until(54)
		for _, tenant := range tenants {
			if last := a.job(tenant).Last; last.Started.Before(a.at(53)) || last.Outcome != pawl.OutcomeSucceeded {
				t.Errorf("tenant %s has had no further run: %+v", tenant, last)
			}
		}
		a.wantBilled(each(tenants, "1x2 2"))
	})
}

func TestRedoThatFailsStaysOutstanding(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.Write = a.write(wrong)
		a.deploy()
		a.until(30)
		a.deployFix("1", 1)
		a.until(50)
		a.setProvider(providerDown)
		a.rerun(pawl.TickSelection{Tick: a.at(24), Succeeded: true})
		a.until(51)
		a.wantBilled(each(acme, "1:wrong 2"))
		a.wantOutstanding("acme", "1")

		a.setProvider(nil)
		a.rerun(pawl.TickSelection{All: true})
		a.until(52)
		a.wantBilled(each(acme, "1x2 2"))
		a.wantOutstanding("acme")
	})
}

func TestRedoBeforeTheFixChangesNothingAndIsRepeatedByItsAttempt(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.Write = a.write(wrong)
		a.deploy()
		a.until(30)
		a.rerun(pawl.TickSelection{Tick: a.at(24), Succeeded: true})
		a.until(31)
		a.wantBilled(each(acme, "1:wrong"))

		a.deployFix("1", 1)
		a.rerun(pawl.TickSelection{Tick: a.at(24), Succeeded: true, Attempt: new(2)})
		a.until(32)
		a.wantBilled(each(acme, "1x2"))
	})
}

// The tenant has no record of revision 0, so only the condition of the manual's statement stops the earlier release.
func TestRollbackLeavesALaterRevision(t *testing.T) {
	page, err := os.ReadFile("../../docs/recipes.md")
	if err != nil || !strings.Contains(string(page), replaceInvoice) {
		t.Errorf("the manual does not show the statement that is tested: %v", err)
	}

	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.deployFix("1", 1)
		a.until(25)
		a.Write, a.Revisions = a.write(wrong), nil
		a.deploy()
		a.rerun(pawl.TickSelection{Tick: a.at(24), Succeeded: true})
		a.until(26)
		a.wantBilled(each(acme, "1x2"))
	})
}

func TestWrongListOfTenantsLosesNothing(t *testing.T) {
	for name, listed := range map[string][]string{"empty": nil, "short": {"other"}} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, []string{"acme", "off", "other"}, func(t *testing.T, a *invoicing) {
				a.setProvider(providerDown)
				a.deploy()
				a.until(1)
				a.switchTenant("off", false)
				a.until(40)
				a.setProvider(nil)

				a.setTenants(listed...)
				a.until(75)
				a.wantOutstanding("acme", "1")
				if next := a.job("acme").Next; !next.Equal(a.at(48)) {
					t.Errorf("the next tick is %v, want the job to be overdue since %v", next, a.at(48))
				}

				a.setTenants("acme", "off", "other")
				a.until(76)
				a.wantOutstanding("acme", "2", "1")
				a.must(RerunInvoices(t.Context(), a.operator))
				a.until(97)
				a.wantBilled(each([]string{"acme", "other"}, "1 2 3 4"))
			})
		})
	}
}

func TestUnlistedTenantKeepsItsOutstandingTickForThirtyPeriods(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.setProvider(providerDown)
		a.deploy()
		a.until(40)
		a.setTenants()
		a.until(31 * 24)
		a.wantOutstanding("acme", "1")
	})
}

func TestTenantWithAnUnbilledTickIsNotRemoved(t *testing.T) {
	for name, provider := range map[string]func(context.Context, Invoice) error{
		"failed":      providerDown,
		"interrupted": taking(30 * time.Minute),
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
				wantRefused := func() {
					t.Helper()
					if err := RemoveTenant(t.Context(), a.operator, "acme"); err == nil || a.job("acme").Next.IsZero() {
						t.Fatalf("VIOLATION: the history of an unbilled tick was deleted: %v", err)
					}
				}
				a.setProvider(provider)
				a.deploy()
				a.until(24.1)
				wantRefused()
				a.setTenants()
				a.until(25)
				wantRefused()

				a.setTenants("acme")
				a.setProvider(nil)
				a.until(27)
				a.wantBilled(each(acme, "1"))
				a.setTenants()
				a.until(28)
				a.must(RemoveTenant(t.Context(), a.operator, "acme"))
				a.eachJob(func(name string) error { return errors.New(name + " is still listed") })
			})
		})
	}
}

func TestInvoiceThatHangsIsNotRetried(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.setProvider(taking(1000 * time.Hour))
		a.deploy()
		a.until(25.1)
		if last := a.job("acme").Last; last.Outcome != pawl.OutcomePanicked || !strings.Contains(last.Error, "max hold") {
			t.Errorf("the last run is %+v, want a panic that names the cause", last)
		}
		a.wantOutstanding("acme", "1")
		a.until(47)
		a.wantCalls("acme", 1)

		a.setProvider(nil)
		a.rerun(pawl.TickSelection{All: true})
		a.until(49)
		a.wantBilled(each(acme, "1 2"))
	})
}

// Five such invoices have all the permits. A sixth tenant then needs one.
func TestInvoicesThatIgnoreTheirContextBlockNoTenantForEver(t *testing.T) {
	inFakeTime(t, numbered(5), func(t *testing.T, a *invoicing) {
		unblock := make(chan struct{})
		defer close(unblock)
		a.setProvider(func(context.Context, Invoice) error { <-unblock; return nil })
		a.deploy()
		a.until(24.5)
		a.setProvider(nil)
		a.setTenants(append(numbered(5), "acme")...)
		a.until(24.6)
		_, err := a.operator.RerunTicks(t.Context(), "invoice:acme", pawl.TickSelection{Tick: a.at(24)})
		a.must(err)
		a.until(24.9)
		a.wantBilled(nil)
		a.until(25.1)
		a.wantBilled(each(acme, "1"))

		a.until(49)
		want := each(numbered(5), "2")
		want["acme"] = "1 2"
		a.wantBilled(want)
		a.wantOutstanding("0", "1")
	})
}

func TestRunWaitsADayForAPermit(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		for range 5 {
			_, err := a.operator.With(pawl.Options{TTL: time.Hour}).Semaphore("invoice-runs", 5).Lock(t.Context())
			a.must(err)
		}
		a.deploy()
		a.until(47.9)
		if job := a.job("acme"); job.Running == nil || job.LastFailure != nil {
			t.Errorf("got %+v, want a job that is still running", job)
		}
		a.until(48.1)
		a.wantOutstanding("acme", "1")
		a.wantCalls("acme", 0)
	})
}

func TestRetriesOutlastAnOutageOfSixHours(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.setProvider(providerDown)
		a.deploy()
		a.until(24 + 6.4)
		a.setProvider(nil)
		a.until(24 + 6.5)
		a.wantBilled(each(acme, "1"))
		a.wantOutstanding("acme")

		a.setProvider(providerDown)
		a.until(48 + 6.5)
		a.setProvider(nil)
		a.until(71)
		a.wantCalls("acme", 2*15)
		a.wantOutstanding("acme", "2")
	})
}

// pauseWhileRunsWait returns the tenants whose runs have got their permits during the pause.
func (a *invoicing) pauseWhileRunsWait(tenants []string) (waited []string) {
	a.t.Helper()
	a.setProvider(taking(20 * time.Minute))
	a.deploy()
	a.until(24.1)
	a.pause()
	a.until(26)

	billed := a.billed()
	if len(billed) != 5 {
		a.t.Fatalf("the invoices are %q, want only the five that had begun before the pause", billed)
	}
	for _, tenant := range tenants {
		if billed[tenant] == "" {
			waited = append(waited, tenant)
			a.wantCalls(tenant, 0)
			a.wantOutstanding(tenant, "1")
		}
	}
	return waited
}

func TestRunThatGetsItsPermitDuringAPause(t *testing.T) {
	tenants := numbered(12)

	t.Run("is retried after the resume", func(t *testing.T) {
		inFakeTime(t, tenants, func(t *testing.T, a *invoicing) {
			a.pauseWhileRunsWait(tenants)
			a.until(40)
			a.resume()
			a.until(41)
			a.wantBilled(each(tenants, "1"))
		})
	})

	t.Run("is rerun after a pause that outlasts the next tick", func(t *testing.T) {
		inFakeTime(t, tenants, func(t *testing.T, a *invoicing) {
			waited := a.pauseWhileRunsWait(tenants)
			a.until(50)
			a.resume()
			a.until(52)
			a.wantCalls(waited[0], 0)
			a.wantOutstanding(waited[0], "1")
			a.rerun(pawl.TickSelection{All: true})
			a.until(53)
			a.wantBilled(each(tenants, "1"))
		})
	})

	t.Run("can be dismissed", func(t *testing.T) {
		inFakeTime(t, tenants, func(t *testing.T, a *invoicing) {
			waited := a.pauseWhileRunsWait(tenants)
			a.eachJob(func(name string) error {
				_, err := a.operator.DismissTicks(t.Context(), name, pawl.TickSelection{All: true})
				return err
			})
			a.resume()
			a.until(30)
			a.deploy()
			a.rerun(pawl.TickSelection{All: true})
			a.until(50)

			want := each(tenants, "1 2")
			for _, tenant := range waited {
				want[tenant] = "2"
				a.wantOutstanding(tenant)
			}
			a.wantBilled(want)
		})
	})
}

// The tenant was on at the tick of period 1, and off at those of 2 and 3.
func TestTenantThatIsSwitchedOffWhileItsRunWaits(t *testing.T) {
	tenants := numbered(6)
	inFakeTime(t, tenants, func(t *testing.T, a *invoicing) {
		a.setProvider(taking(20 * time.Minute))
		a.deploy()
		a.until(24.1)
		var off string
		a.update(func() { off = tenants[slices.IndexFunc(tenants, func(name string) bool { return a.calls[name] == 0 })] })
		a.switchTenant(off, false)
		a.until(80)
		a.switchTenant(off, true)
		a.until(82)
		a.wantCalls(off, 0)
		a.wantOutstanding(off, "1")

		a.rerun(pawl.TickSelection{All: true})
		a.until(98)
		want := each(tenants, "1 2 3 4")
		want[off] = "1 4"
		a.wantBilled(want)
	})
}

// The end of that pause would switch the tenant on again.
func TestTenantIsNotSwitchedOffDuringAnOperatorsPause(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.deploy()
		a.until(1)
		a.pause()
		if err := SwitchTenant(t.Context(), a.operator, "acme", false); err == nil {
			t.Error("SwitchTenant has reported success")
		}
		if pause := a.job("acme").Pause; pause == nil || pause.By != "operator" {
			t.Errorf("the pause is %+v, want the operator's", pause)
		}

		a.resume()
		a.switchTenant("acme", false)
		a.switchTenant("acme", false)
		a.until(25)
		a.wantBilled(nil)
	})
}

// The nodes have stopped the job before that tick, so none has listed it.
func TestTenantWithADueTickIsNotRemoved(t *testing.T) {
	inFakeTime(t, acme, func(t *testing.T, a *invoicing) {
		a.deploy()
		a.until(47)
		a.setTenants()
		a.until(49)
		if err := RemoveTenant(t.Context(), a.operator, "acme"); err == nil {
			t.Error("the job was deleted although its tick is due and unbilled")
		}
	})
}
