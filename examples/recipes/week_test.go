package recipes

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestBadWeek plays a week of a billing team, with three processes and 200 tenants. The operator uses only the command.
func TestBadWeek(t *testing.T) {
	command := filepath.Join(t.TempDir(), "pawl")
	if out, err := exec.Command("go", "build", "-o", command, "github.com/pawl-lock/pawl/cmd/pawl").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, backend := range []string{"postgres", "redis"} {
		t.Run(backend, func(t *testing.T) {
			w := newWeek(t, command, backend)
			w.nextDay()
			w.switchTenant(away, false)
			w.failuresHiddenByASuccess()
			w.wrongInvoicesAndAReturningTenant()
			w.mistakenRequests()
			w.mistakenRuns()
			w.newTenant()

			want := each(numbered(200), "1 2 3 4x2 5 6")
			want[away], want["new"] = "1 5 6", "3 4 5 6"
			w.wantBilled(want)
			w.pawl("jobs --needs-attention", 0, lines{`.`: 0})
		})
	}
}

const away = "7" // is switched off on days 2 to 4

// Days 2 and 3.
func (w *week) failuresHiddenByASuccess() {
	w.exec("INSERT INTO faults VALUES ('2', 'down')")
	w.nextDay()
	w.nextDay()
	w.exec("DELETE FROM faults")

	w.pawl("jobs --needs-attention invoice:", 0, lines{`^invoice:\d+ +ok .* 1 +-$`: 199})
	w.pawl("jobs --rerun invoice:", 0, lines{`leaves alone: 199`: 1, `pawl jobs .*--rerun --all invoice:$`: 1})
	w.pawl("jobs --rerun --all --wait invoice:", 0, lines{`199 of 199 reruns have succeeded`: 1})
}

// Day 4.
func (w *week) wrongInvoicesAndAReturningTenant() {
	w.exec("INSERT INTO faults VALUES ('4', 'wrong')")
	w.nextDay()
	w.switchTenant(away, true)
	w.pawl("jobs --rerun --wait invoice:", 0, lines{`changed 0 of 200`: 1})

	w.exec("DELETE FROM faults")
	w.release.Revisions = map[string]int{"4": 1}
	w.deploy(false)
	redo := "jobs --rerun --succeeded --wait invoice: " + w.tick(4)
	w.pawl(redo+" --dry-run", 0, lines{`would request a rerun`: 199})
	w.pawl(redo, 0, lines{`199 of 199 reruns have succeeded`: 1})
	w.pawl(redo, 0, lines{`repeated already`: 199})
}

// The operator names the wrong day, while the nodes are down.
func (w *week) mistakenRequests() {
	w.stop()
	w.pawl("jobs --rerun --succeeded invoice: "+w.tick(1), 0, lines{`changed 200 of 200`: 1})
	w.pawl("jobs invoice:", 0, lines{` 1 requested$`: 200})
	w.pawl("jobs --dismiss --all invoice:", 0, lines{`withdrew the request`: 200})
}

// Day 5 fails. On day 6 the operator reruns it too early, and pauses while the runs wait for a permit.
func (w *week) mistakenRuns() {
	w.exec("INSERT INTO faults VALUES ('5', 'down')")
	w.nextDay()
	w.release.Tenants = append(w.release.Tenants, "new")
	w.nextDay()
	w.exec("UPDATE faults SET fault = 'wrong'")

	var permits []*pawl.Lease
	for range 5 {
		permit, err := w.operator.Semaphore("invoice-runs", 5).Lock(w.t.Context())
		w.must(err)
		permits = append(permits, permit)
	}
	w.pawl("jobs --rerun --all invoice:", 0, lines{`changed 200 of 201`: 1})
	w.awaitJobs(200, "are running", func(j pawl.Job) bool { return j.Running != nil })
	w.pawl("jobs invoice:", 0, lines{` 1 +1 running$`: 200})
	w.pawl("jobs --pause --reason mistake invoice:", 0, lines{`changed 201 of 201`: 1})
	for _, permit := range permits {
		w.must(permit.Unlock())
	}
	w.awaitJobs(201, "are idle", func(j pawl.Job) bool { return j.Running == nil })

	w.exec("DELETE FROM faults")
	w.pawl("jobs --resume --reason mistake invoice:", 0, lines{`changed 201 of 201`: 1})
	w.pawl("jobs --rerun --all --wait invoice:", 0, lines{`200 of 200 reruns have succeeded`: 1})

	// The withdrawn requests have had two days to start.
	w.pawl("jobs --rerun --succeeded --dry-run --attempt 1 invoice: "+w.tick(1), 0, lines{`would request a rerun`: 200})
}

// It needs the three periods before its first one.
func (w *week) newTenant() {
	w.pawl("job --rerun invoice:new "+w.tick(3), 1, lines{`#backfill-earlier-ticks$`: 1})
	w.Billing = w.release.billing(w.DB)
	w.must(w.backfill("new", w.release.Days[2:5]...))
}

// release is the configuration of a node. It is also the plan: each day of the week has a tick a few seconds after its
// deployment, and the daily ticks that follow them are never reached.
type release struct {
	Locks, Database string
	Tenants         []string
	Revisions       map[string]int
	Days            []time.Time
	Later           daily
}

func (r release) Next(t time.Time) time.Time {
	if i := slices.IndexFunc(r.Days, t.Before); i >= 0 {
		return r.Days[i]
	}
	return r.Later.Next(t)
}

func (r release) billing(db *sql.DB) Billing {
	return Billing{Plan: r, DB: db, Records: record.Table{Dialect: fence.PostgreSQL}, Revisions: r.Revisions, Write: writeUnlessFaulty,
		Tenants: func(context.Context) ([]string, error) { return r.Tenants, nil },
		Zone:    time.UTC,
		Period:  func(tick time.Time) string { return fmt.Sprint(1 + slices.IndexFunc(r.Days, tick.Equal)) }}
}

func writeUnlessFaulty(ctx context.Context, tx *sql.Tx, invoice Invoice) error {
	var fault string
	err := tx.QueryRowContext(ctx, "SELECT coalesce(max(fault), '') FROM faults WHERE period = $1", invoice.Period).Scan(&fault)
	if err != nil || fault == "down" {
		return cmp.Or(err, providerDown(ctx, invoice))
	}
	amount := right
	if fault == "wrong" {
		amount = wrong
	}
	if _, err := tx.ExecContext(ctx, "INSERT INTO commits VALUES ($1, $2)", invoice.Tenant, invoice.Period); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, replaceInvoice, invoice.Tenant, invoice.Period, invoice.Revision, amount)
	return err
}

const nodeVariable = "RECIPES_NODE"

// TestMain lets the test binary be a node.
func TestMain(m *testing.M) {
	if os.Getenv(nodeVariable) == "" {
		testkit.UseFarZone()
		os.Exit(m.Run())
	}
	if err := runNode(); !errors.Is(err, context.Canceled) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runNode says that it is ready, reads its release, and runs until its input ends.
func runNode() error {
	fmt.Println()
	var r release
	if err := json.NewDecoder(os.Stdin).Decode(&r); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		defer stop()
		io.Copy(io.Discard, os.Stdin)
	}()

	db, err := sql.Open("pgx", r.Database)
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxIdleConns(5)
	locks, err := Open(ctx, r.Locks)
	if err != nil {
		return err
	}
	defer locks.Close()
	return InvoiceTenants(ctx, locks.With(pawl.Options{Logger: slog.New(slog.DiscardHandler)}), r.billing(db))
}

// week is invoicing with processes as its nodes.
type week struct {
	*invoicing
	command string
	release release

	nodes  []*exec.Cmd
	inputs []io.WriteCloser
}

func newWeek(t *testing.T, command, backend string) *week {
	server := sqltest.StartPostgres(t)
	later := time.Now().Add(12 * time.Hour).Truncate(time.Hour)
	r := release{Locks: server.URL, Database: server.URL, Tenants: numbered(200), Later: daily(later.Sub(later.Truncate(24 * time.Hour)))}
	if backend == "redis" {
		r.Locks = redistest.Start(t).URL
	}
	open := func() *pawl.Client {
		locks, err := Open(t.Context(), r.Locks)
		if err != nil {
			t.Fatal(err)
		}
		return locks
	}

	w := &week{invoicing: newInvoicing(t, server.DB(), fence.PostgreSQL, open, nil), command: command, release: r}
	w.shutDown = w.stop
	w.exec("CREATE TABLE faults (period TEXT, fault TEXT)")
	return w
}

// deploy replaces the nodes by three of the current release, to which it may add the tick of a day.
func (w *week) deploy(addDay bool) {
	w.stop()
	for range 3 {
		node := exec.Command(os.Args[0])
		node.Env, node.Stderr = append(os.Environ(), nodeVariable+"=1"), os.Stderr
		in, err := node.StdinPipe()
		w.must(err)
		out, err := node.StdoutPipe()
		w.must(err)
		w.must(node.Start())
		w.nodes, w.inputs = append(w.nodes, node), append(w.inputs, in)
		_, err = out.Read(make([]byte, 1))
		w.must(err)
	}

	if addDay {
		w.release.Days = append(w.release.Days, time.Now().Add(6*time.Second).Truncate(time.Second).UTC())
	}
	for _, in := range w.inputs {
		w.must(json.NewEncoder(in).Encode(w.release))
	}
}

func (w *week) stop() {
	for _, in := range w.inputs {
		in.Close()
	}
	for _, node := range w.nodes {
		if err := node.Wait(); err != nil {
			w.t.Errorf("a node: %v", err)
		}
	}
	w.nodes, w.inputs = nil, nil
}

// nextDay returns when each job has run or skipped a new tick.
func (w *week) nextDay() {
	w.t.Helper()
	w.deploy(true)
	tick := w.release.Days[len(w.release.Days)-1]
	w.awaitJobs(len(w.release.Tenants), "have passed the tick", func(j pawl.Job) bool {
		return slices.ContainsFunc(j.Recent(), func(r pawl.JobRun) bool { return r.Tick.Equal(tick) })
	})
}

func (w *week) awaitJobs(want int, what string, is func(pawl.Job) bool) {
	w.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		n := 0
		for job, err := range w.operator.Jobs(w.t.Context(), "invoice:") {
			w.must(err)
			if is(job) {
				n++
			}
		}
		if n == want {
			return
		}
		if time.Now().After(deadline) {
			w.t.Fatalf("%d jobs %s, want %d", n, what, want)
		}
	}
}

func (w *week) tick(day int) string { return "--tick " + w.release.Days[day-1].Format(time.RFC3339) }

// lines says how many lines of an output match each pattern.
type lines map[string]int

// pawl runs the command, and checks its exit code and its output.
func (w *week) pawl(args string, code int, want lines) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, w.command, strings.Fields(args)...)
	command.Env = append(os.Environ(), "PAWL_BACKEND="+w.release.Locks)
	out, err := command.CombinedOutput()
	if command.ProcessState.ExitCode() != code {
		w.t.Fatalf("pawl %s: %v, want the exit code %d:\n%s", args, err, code, out)
	}
	for pattern, n := range want {
		if got := len(regexp.MustCompile("(?m)"+pattern).FindAll(out, -1)); got != n {
			w.t.Fatalf("pawl %s: %d lines match %s, want %d:\n%s", args, got, pattern, n, out)
		}
	}
}
