package programs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

const (
	tenants     = 200
	fastTenants = 40 // Their invoices are written before the test interferes.

	billingPeriod = 365 * 24 * time.Hour
	invoiceTTL    = 10 * time.Second
)

// anHourEarlier is the edited plan.
type anHourEarlier struct{}

func (anHourEarlier) Next(t time.Time) time.Time {
	return t.Add(time.Hour).Truncate(billingPeriod).Add(billingPeriod - time.Hour)
}

// invoicesProcess runs a job for each tenant. With the argument "slow", most runs go on only after a line is told.
// With "edited" it has the edited plan.
func invoicesProcess(w *worker) error {
	ttl := invoiceTTL
	if slices.Contains(w.args, "default TTL") {
		ttl = pawl.DefaultTTL
	}
	locks, err := w.open(ttl)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	proceed := make(chan struct{})
	go func() {
		defer stop()
		if _, ok := w.told(); ok {
			close(proceed)
			<-w.until().Done()
		}
	}()

	var jobs sync.WaitGroup
	errs := make([]error, tenants)
	for tenant := range tenants {
		job := locks.Schedule(fmt.Sprint("invoice:", tenant), billingPeriod)
		if slices.Contains(w.args, "edited") {
			job = locks.ScheduleOn(fmt.Sprint("invoice:", tenant), anHourEarlier{})
		}
		jobs.Go(func() {
			err := job.Run(ctx, func(ctx context.Context) error {
				if tenant >= fastTenants && slices.Contains(w.args, "slow") {
					select {
					case <-proceed:
					case <-ctx.Done():
						return ctx.Err()
					}
				}
				w.say("invoice %d %d", tenant, pawl.Tick(ctx).Unix())
				return nil
			})
			if !errors.Is(err, context.Canceled) {
				errs[tenant] = err
			}
		})
	}
	jobs.Wait()
	return errors.Join(errors.Join(errs...), locks.Close())
}

// billing is three processes in the middle of their invoice runs.
type billing struct {
	*testing.T
	backend   *backend
	operator  *pawl.Client
	processes []*process // also those that have ended
}

func (b *billing) count(is func(pawl.Job) bool) int {
	n := 0
	for job, err := range b.operator.Jobs(b.Context(), "invoice:") {
		if err == nil && is(job) {
			n++
		}
	}
	return n
}

// await waits until n jobs have a state.
func (b *billing) await(n int, what string, is func(pawl.Job) bool) {
	b.Helper()
	for begin := time.Now(); b.count(is) != n; time.Sleep(500 * time.Millisecond) {
		if time.Since(begin) > longTimeout {
			b.Fatalf("%d jobs %s, want %d", b.count(is), what, n)
		}
	}
}

func (b *billing) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func hasSucceeded(j pawl.Job) bool { return j.LastSuccess != nil }
func isRunning(j pawl.Job) bool    { return j.Running != nil }

// deploy replaces the first three processes, one at a time.
func (b *billing) deploy(args ...string) {
	for _, old := range b.processes[:3] {
		b.processes = append(b.processes, b.backend.process(b.T, "invoices", args...))
		old.finish()
	}
}

func (b *billing) pause() {
	for tenant := range tenants {
		b.must(b.operator.PauseJob(b.Context(), fmt.Sprint("invoice:", tenant), "", "database upgrade"))
	}
}

// resume checks that no run is taken over during the pause, and ends it.
func (b *billing) resume() {
	b.await(0, "are running", isRunning)
	for tenant := range tenants {
		b.must(b.operator.ResumeJob(b.Context(), fmt.Sprint("invoice:", tenant)))
	}
}

func TestEveryInvoiceIsWrittenOnce(t *testing.T) {
	events := map[string]func(*billing){
		"edit": func(b *billing) { b.deploy("edited") },
		"pause and deployment": func(b *billing) {
			b.pause()
			b.deploy()
			b.resume()
		},
		"kill during a pause": func(b *billing) {
			b.pause()
			busiest := slices.MaxFunc(b.processes, func(p, q *process) int { return b.runsOf(p) - b.runsOf(q) })
			busiest.kill()
			for _, p := range b.processes {
				if p != busiest {
					p.tell("proceed")
				}
			}
			b.resume()
		},
	}

	for _, x := range backends {
		if x.name != "redis" && x.name != "postgres" {
			continue
		}
		t.Run(x.name, func(t *testing.T) {
			for name, event := range events {
				t.Run(name, func(t *testing.T) { testInvoices(t, x.start(t), event) })
			}
		})
	}
}

func (b *billing) runsOf(p *process) int {
	pid := fmt.Sprintf("(pid %d)", p.id)
	return b.count(func(j pawl.Job) bool { return j.Running != nil && strings.HasSuffix(j.Running.Node, pid) })
}

func testInvoices(t *testing.T, backend *backend, event func(*billing)) {
	operator, err := open(backend.url, nil, pawl.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer operator.Close()
	tick := time.Now().Truncate(billingPeriod).Unix()
	b := &billing{t, backend, operator, backend.processes(t, 3, "invoices", "slow")}
	b.await(fastTenants, "have succeeded", hasSucceeded)
	b.await(tenants-fastTenants, "are running", isRunning)

	event(b)
	b.await(tenants, "have succeeded", hasSucceeded)
	b.await(0, "have a tick to rerun", func(j pawl.Job) bool { return len(j.RerunnableTicks()) > 0 })

	var written [tenants]int
	for _, l := range all(b.processes) {
		if l.is("invoice") {
			written[l.number(1)]++
		}
		if l.is("invoice") && l.number(2) != tick {
			t.Errorf("VIOLATION: an invoice for another tick: %v", l)
		}
	}
	for tenant, n := range written {
		if n != 1 {
			t.Errorf("VIOLATION: the tenant %d has %d invoices", tenant, n)
		}
	}
}
