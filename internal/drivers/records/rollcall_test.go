package records_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// Each queue has dead (-) and live (+) candidates. A run of dead ones delays the election by one wait, however long it
// is, and the live ones lead in the order of their arrival.
func TestDeadCandidatesDelayAnElectionOnce(t *testing.T) {
	eachStore(t, func(t *testing.T, watch bool) {
		wait := 10 * time.Second // It includes the poll that finds the release.
		if watch {
			wait = 4500 * time.Millisecond
		}
		for _, queue := range []string{"--------+", strings.Repeat("-", 40) + "++++++", "---+----++-+---+"} {
			synctest.Test(t, func(t *testing.T) {
				s, ctx := storeOf(distant(newMemory(), 5*time.Millisecond), watch), t.Context()
				leader := must(campaign(process(t, s, records.Options{}), ctx))
				led := make(chan int)
				for i, c := range queue {
					if c == '-' {
						abandon(t, newDriver(t, s), driver.Leader, fmt.Sprint("dead", i, ":1"), 30*time.Second)
						continue
					}
					go func() {
						defer must(campaign(process(t, s, records.Options{}), ctx)).Unlock()
						led <- i
						time.Sleep(10 * time.Second)
					}()
					time.Sleep(100 * time.Millisecond)
				}
				leader.Unlock()
				for i, c := range queue {
					if c == '-' {
						continue
					}
					began := time.Now()
					if got := <-led; got != i {
						t.Errorf("%s: candidate %d leads in place of %d", queue, got, i)
					}
					if took := time.Since(began); took > wait {
						t.Errorf("%s: candidate %d waited for %v", queue, i, took)
					}
					time.Sleep(10 * time.Second)
				}
				time.Sleep(time.Second)
			})
		}
	})
}

// A process that joins the queue passes the heartbeats on. That must not make the roll call begin again.
func TestRollCallSurvivesAnotherWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 30 * time.Second
		s := steady(newMemory(), time.Millisecond, time.Millisecond)
		leader := must(campaign(process(t, s, records.Options{}), t.Context()))
		for i := range 4 {
			abandon(t, newDriver(t, s), driver.Leader, fmt.Sprint("dead", i, ":1"), ttl)
		}
		leader.Unlock()
		candidate := must(newDriver(t, s).Enter(t.Context(), driver.Request{Wait: true, Notify: func(driver.Signal) {},
			Hold: driver.Hold{Kind: driver.Leader, Name: "x", ID: "live:1", Permits: 1, TTL: ttl}}))
		tryAfter := func(d time.Duration) error {
			time.Sleep(d)
			_, err := candidate.Try(t.Context(), 1)
			return err
		}

		tryAfter(0)
		tryAfter(4 * time.Second) // It starts the roll call, which lasts for 5 s.
		abandon(t, newDriver(t, s), driver.Leader, "newcomer:1", ttl)
		tryAfter(4500 * time.Millisecond) // The second dead candidate is overdue.
		if err := tryAfter(time.Second); err != nil {
			t.Errorf("after the roll call: %v", err)
		}
	})
}
