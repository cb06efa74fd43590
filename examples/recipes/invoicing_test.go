package recipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
)

// This file has the application on which the tests run the recipe for tenants.

// daily is a plan with a tick at this time of each day.
type daily time.Duration

func (d daily) Next(t time.Time) time.Time {
	return t.Add(-time.Duration(d)).Truncate(24 * time.Hour).Add(24*time.Hour + time.Duration(d))
}

// The amounts that a release writes.
const (
	right = 100
	wrong = 13
)

// invoicing is an application with three nodes. Unless a test changes its Billing, each midnight bills the day before. In
// fake time, that makes the tick of hour 24 bill the period "1".
type invoicing struct {
	Billing // for the nodes that start next

	t        *testing.T
	open     func() *pawl.Client
	operator *pawl.Client
	start    time.Time
	shutDown func() // the nodes

	mu            sync.Mutex
	tenants       []string
	listErr       error
	provider      func(context.Context, Invoice) error // is called before an invoice is written; may be nil
	calls         map[string]int                       // of Write, by tenant
	working, most int
}

func newInvoicing(t *testing.T, db *sql.DB, dialect fence.Dialect, open func() *pawl.Client, tenants []string) *invoicing {
	a := &invoicing{t: t, open: open, operator: open(), start: time.Now(), shutDown: func() {}, tenants: tenants,
		calls: map[string]int{}}
	a.Billing = Billing{Plan: daily(0), DB: db, Records: record.Table{Dialect: dialect}, Tenants: a.list, Write: a.write(right),
		Zone: time.UTC, Period: func(tick time.Time) string { return fmt.Sprint(tick.AddDate(0, 0, -1).YearDay()) }}
	t.Cleanup(func() {
		a.shutDown()
		a.operator.Close()
	})

	createRecords, err := a.Records.CreateTable()
	a.must(err)
	a.exec(createRecords)
	a.exec("CREATE TABLE invoices (tenant TEXT, period TEXT, revision INT, amount INT, PRIMARY KEY (tenant, period))")
	a.exec("CREATE TABLE commits (tenant TEXT, period TEXT)") // It has no key, so it shows each repeat.
	return a
}

// inFakeTime runs test with the invoices in SQLite and the locks in memory. No node is running yet.
func inFakeTime(t *testing.T, tenants []string, test func(*testing.T, *invoicing)) {
	synctest.Test(t, func(t *testing.T) {
		const options = "?_pragma=busy_timeout(60000)&_pragma=journal_mode(wal)&_pragma=synchronous(off)"
		db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "billing.db")+options)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })

		backend := memlock.New()
		test(t, newInvoicing(t, db, fence.SQLite, func() *pawl.Client { return pawl.New(backend.Share()) }, tenants))
	})
}

// numbered returns the names of n tenants.
func numbered(n int) (tenants []string) {
	for i := range n {
		tenants = append(tenants, fmt.Sprint(i))
	}
	return tenants
}

// taking returns a provider that needs this long.
func taking(d time.Duration) func(context.Context, Invoice) error {
	return func(ctx context.Context, _ Invoice) error {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(d):
			return nil
		}
	}
}

func providerDown(context.Context, Invoice) error { return errors.New("the provider is down") }

func (a *invoicing) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *invoicing) exec(statement string, args ...any) {
	a.t.Helper()
	_, err := a.DB.Exec(statement, args...)
	a.must(err)
}

func (a *invoicing) update(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

func (a *invoicing) setTenants(tenants ...string) { a.update(func() { a.tenants = tenants }) }

func (a *invoicing) setProvider(p func(context.Context, Invoice) error) {
	a.update(func() { a.provider = p })
}

func (a *invoicing) list(context.Context) ([]string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.listErr != nil {
		return nil, a.listErr
	}
	return slices.Clone(a.tenants), nil
}

// replaceInvoice is the statement of the manual.
const replaceInvoice = `INSERT INTO invoices (tenant, period, revision, amount) VALUES ($1, $2, $3, $4)
ON CONFLICT (tenant, period) DO UPDATE SET revision = excluded.revision, amount = excluded.amount
WHERE invoices.revision < excluded.revision
`

// write returns the Billing.Write of a release.
func (a *invoicing) write(amount int) func(context.Context, *sql.Tx, Invoice) error {
	return func(ctx context.Context, tx *sql.Tx, invoice Invoice) error {
		var provider func(context.Context, Invoice) error
		a.update(func() {
			provider = a.provider
			a.calls[invoice.Tenant]++
			a.working++
			a.most = max(a.most, a.working)
		})
		defer a.update(func() { a.working-- })
		if provider != nil {
			if err := provider(ctx, invoice); err != nil {
				return err
			}
		}

		if _, err := tx.ExecContext(ctx, "INSERT INTO commits VALUES ($1, $2)", invoice.Tenant, invoice.Period); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, replaceInvoice, invoice.Tenant, invoice.Period, invoice.Revision, amount)
		return err
	}
}

// deploy replaces the nodes by three with the current Billing.
func (a *invoicing) deploy() {
	a.shutDown()
	ctx, stop := context.WithCancel(a.t.Context())
	var nodes sync.WaitGroup
	for range 3 {
		locks, billing := a.open().With(pawl.Options{Logger: slog.New(slog.DiscardHandler)}), a.Billing
		nodes.Go(func() {
			defer locks.Close()
			if err := InvoiceTenants(ctx, locks, billing); !errors.Is(err, context.Canceled) {
				a.t.Error(err)
			}
		})
	}
	a.shutDown = func() { stop(); nodes.Wait() }
}

func (a *invoicing) at(hours float64) time.Time {
	return a.start.Add(time.Duration(hours * float64(time.Hour))).UTC()
}

func (a *invoicing) until(hours float64) { synctest.Sleep(time.Until(a.at(hours))) }

func (a *invoicing) job(tenant string) pawl.Job {
	a.t.Helper()
	job, err := a.operator.Job(a.t.Context(), "invoice:"+tenant)
	a.must(err)
	return job
}

// eachJob calls f for the jobs that "pawl jobs invoice:" lists.
func (a *invoicing) eachJob(f func(name string) error) {
	a.t.Helper()
	for job, err := range a.operator.Jobs(a.t.Context(), "invoice:") {
		a.must(err)
		a.must(f(job.Name))
	}
}

func (a *invoicing) pause() {
	a.eachJob(func(name string) error { return a.operator.PauseJob(a.t.Context(), name, "operator", "a mistake") })
}

func (a *invoicing) resume() {
	a.eachJob(func(name string) error { return a.operator.ResumeJob(a.t.Context(), name) })
}

func (a *invoicing) rerun(s pawl.TickSelection) {
	a.t.Helper()
	a.eachJob(func(name string) error {
		_, err := a.operator.RerunTicks(a.t.Context(), name, s)
		return err
	})
}

func (a *invoicing) switchTenant(tenant string, on bool) {
	a.t.Helper()
	a.must(SwitchTenant(a.t.Context(), a.operator, tenant, on))
}

// billed describes each tenant's invoices, as in "1 2x2 3:wrong". Period 2 was written twice, and 3 has the wrong amount.
func (a *invoicing) billed() map[string]string {
	a.t.Helper()
	rows, err := a.DB.Query("SELECT tenant, period, amount, count(*) FROM invoices JOIN commits USING (tenant, period) " +
		"GROUP BY tenant, period, amount ORDER BY CAST(period AS INT)")
	a.must(err)
	defer rows.Close()

	billed := map[string]string{}
	for rows.Next() {
		var tenant, text string
		var amount, commits int
		a.must(rows.Scan(&tenant, &text, &amount, &commits))
		if commits > 1 {
			text += fmt.Sprint("x", commits)
		}
		if amount != right {
			text += ":wrong"
		}
		billed[tenant] = strings.TrimSpace(billed[tenant] + " " + text)
	}
	a.must(rows.Err())
	return billed
}

func (a *invoicing) wantBilled(want map[string]string) {
	a.t.Helper()
	if got := a.billed(); !maps.Equal(got, want) {
		a.t.Errorf("VIOLATION: the invoices are %q, want %q", got, want)
	}
}

// each returns the same invoices for all tenants.
func each(tenants []string, invoices string) map[string]string {
	billed := map[string]string{}
	for _, tenant := range tenants {
		billed[tenant] = invoices
	}
	return billed
}

// wantOutstanding checks the periods of a tenant's outstanding ticks, the latest first.
func (a *invoicing) wantOutstanding(tenant string, want ...string) {
	a.t.Helper()
	var got []string
	for _, run := range a.job(tenant).OutstandingTicks() {
		got = append(got, a.Period(run.Tick))
	}
	if !slices.Equal(got, want) {
		a.t.Errorf("tenant %s has the outstanding periods %q, want %q", tenant, got, want)
	}
}

func (a *invoicing) wantCalls(tenant string, want int) {
	a.t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if got := a.calls[tenant]; got != want {
		a.t.Errorf("Write was called %d times for tenant %s, want %d", got, tenant, want)
	}
}
