package metrics_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/memlock"
	pawlotel "github.com/pawl-lock/pawl/otel"
)

// An alertCase is a deployment that runs in fake time. Its real metrics are scraped, and promtool evaluates the rules
// over them, so a rule that names a series which nothing exports fails its case.
type alertCase struct {
	name  string
	lasts time.Duration
	start func(*fleet)
	fires []string // every alert that fires at some time
}

var alertCases = []alertCase{
	{"a long job with idle replicas", 25 * time.Minute, func(f *fleet) {
		for range 3 {
			f.schedule(f.replica(), time.Hour, working(20*time.Minute))
		}
	}, nil},
	{"a replica starts during a run that outlasts its period", 25 * time.Minute, func(f *fleet) {
		f.schedule(f.replica(), time.Minute, working(20*time.Minute))
		f.after(150*time.Second, func() { f.schedule(f.replica(), time.Minute, working(20*time.Minute)) })
	}, nil},
	{"a deployment interrupts a run", 20 * time.Minute, func(f *fleet) {
		old := f.replica()
		ctx, stop := context.WithCancel(f.ctx)
		f.Go(func() { old.Schedule("report", time.Hour).Run(ctx, working(15*time.Minute)) })
		f.after(time.Minute, stop)
		f.after(3*time.Minute, func() { f.schedule(f.replica(), time.Hour, working(15*time.Minute)) })
	}, nil},
	{"a long job behind a cron wrapper", 10 * time.Minute, func(f *fleet) {
		for range 3 {
			job := cronlock.Job{Locks: f.replica(), Name: "report", Plan: cronlock.Every(time.Minute)}
			f.every(time.Minute, func() { job.Do(f.ctx, working(time.Hour)) })
		}
	}, nil},
	{"the calls of a long cron job await its outcome", 10 * time.Minute, func(f *fleet) {
		tick := time.Now()
		for range 3 {
			job := f.replica().Schedule("report", time.Hour)
			f.every(time.Second, func() { job.RunTick(f.ctx, tick, 20*time.Second, working(time.Hour)) })
		}
	}, nil},
	{"a leader and its candidates", 15 * time.Minute, func(f *fleet) {
		for range 3 {
			c := f.replica()
			f.Go(func() { c.Election("leader").Run(f.ctx, "", working(time.Hour)) })
		}
	}, nil},
	{"callers wait for a long Once", 15 * time.Minute, func(f *fleet) { f.once(12 * time.Minute) }, nil},
	{"callers time out on busy locks that change hands", 10 * time.Minute, func(f *fleet) {
		take(f.t, f.ctx, f.replica().Semaphore("pool", 2))
		for range 2 {
			c := f.replica()
			f.every(time.Second, func() { c.Mutex("stock").Do(f.ctx, working(40*time.Second)) })
			f.every(time.Second, func() { c.Semaphore("pool", 2).Do(f.ctx, working(40*time.Second)) })
		}
		c := f.replica()
		f.requests(c, "stock")
		f.tries(c.Mutex("stock"))
		f.tries(c.Semaphore("pool", 2))
	}, nil},
	{"a minimum hold turns callers away", 6 * time.Minute, func(f *fleet) {
		for range 2 {
			f.requests(f.replica().With(pawl.Options{MinHold: time.Hour}), "mail")
		}
	}, nil},

	{"a leaked lease, and callers that wait briefly", 4 * time.Minute, func(f *fleet) {
		f.hold(f.replica(), "stock")
		f.requests(f.replica(), "stock")
	}, []string{"PawlLockBlocked", "PawlLockStuck"}},
	{"a leaked lease, and callers that only try", 3 * time.Minute, func(f *fleet) {
		f.hold(f.connect(), "stock")
		f.tries(f.replica().Mutex("stock"))
	}, []string{"PawlLockBlocked"}},
	{"a leaked lease in the only replica", 3 * time.Minute, func(f *fleet) {
		c := f.replica()
		f.hold(c, "stock")
		f.requests(c, "stock")
	}, []string{"PawlLockBlocked"}},
	{"all permits are leaked", 4 * time.Minute, func(f *fleet) {
		for range 2 {
			take(f.t, f.ctx, f.replica().Semaphore("pool", 2))
		}
		f.tries(f.replica().Semaphore("pool", 2))
	}, []string{"PawlLockBlocked"}},
	{"a holder hangs", 5 * time.Minute, func(f *fleet) {
		f.hold(f.replica(), "stock")
		c := f.replica()
		f.Go(func() { c.Mutex("stock").Do(f.ctx, working(0)) })
	}, []string{"PawlLockStuck", "PawlWaiterStuck"}},
	{"a Once hangs", 66 * time.Minute, func(f *fleet) { f.once(24 * time.Hour) },
		[]string{"PawlLockStuck", "PawlWaiterStuck"}},
	{"the backend is down", 6 * time.Minute, func(f *fleet) {
		f.requests(f.replica(), "stock")
		f.after(2*time.Minute+time.Second, f.outage)
	}, []string{"PawlBackendDown", "PawlBackendUnavailable"}},
	{"the backend is down while locks are held", 8 * time.Minute, func(f *fleet) {
		c := f.replica()
		f.hold(c, "stock")
		released := f.hold(c, "order")
		f.after(2*time.Minute+time.Second, func() {
			f.outage()
			released.Unlock()
		})
	}, []string{"PawlBackendDown", "PawlLockLost", "PawlOutcomeUnknown", "PawlRenewalsFail"}},
	{"a holder writes after a force-release", 5 * time.Minute, func(f *fleet) {
		l := f.hold(f.replica(), "stock")
		f.after(2*time.Minute, func() {
			f.backend.Expire("stock")
			new(fence.Gate).Claim("row", l)
		})
	}, []string{"PawlLateWriteRefused", "PawlLockLost"}},
	{"a job fails", 6 * time.Minute, func(f *fleet) {
		f.schedule(f.replica(), time.Minute, func(context.Context) error { return errors.New("the disk is full") })
	}, []string{"PawlJobFailing", "PawlNotice"}},
	{"a job panics", 6 * time.Minute, func(f *fleet) {
		f.schedule(f.replica(), time.Minute, func(context.Context) error { panic("no paper") })
	}, []string{"PawlJobFailing", "PawlNotice"}},
	{"no node runs a job any more", 15 * time.Minute, func(f *fleet) {
		c := f.replica()
		f.schedule(c, time.Minute, working(time.Second))
		f.after(90*time.Second, func() { c.Close() })
	}, []string{"PawlJobOverdue"}},
	{"a paused job has no nodes", 66 * time.Minute, func(f *fleet) {
		c := f.replica()
		f.schedule(c, time.Minute, working(time.Second))
		f.after(30*time.Second, func() { c.PauseJob(f.ctx, "report", "ann", "upgrade") })
		f.after(5*time.Minute+time.Second, func() { c.Close() })
	}, []string{"PawlJobPaused"}},
	{"a job hangs", 66 * time.Minute, func(f *fleet) {
		f.schedule(f.replica(), time.Minute, working(24*time.Hour))
	}, []string{"PawlJobOverdue"}},
	{"a daily job hangs", 368 * time.Minute, func(f *fleet) {
		f.schedule(f.replica(), 24*time.Hour, working(48*time.Hour))
	}, []string{"PawlJobRunsLong"}},
	{"the backend of a job is down", 16 * time.Minute, func(f *fleet) {
		f.schedule(f.replica(), time.Minute, working(time.Second))
		f.after(90*time.Second, f.outage)
	}, []string{"PawlBackendDown", "PawlBackendUnavailable"}},
	{"the history of a job is damaged", 7 * time.Minute, func(f *fleet) {
		if err := f.backend.PutResult(f.ctx, "@job:report", []byte("?"), time.Hour); err != nil {
			f.t.Error(err)
		}
	}, []string{"PawlJobsUnread"}},
}

func TestAlertRules(t *testing.T) {
	rules, err := filepath.Abs("../../../otel/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var tested []string
	for _, c := range alertCases {
		tested = append(tested, c.fires...)
		t.Run(c.name, func(t *testing.T) {
			var series map[string][]string
			synctest.Test(t, func(t *testing.T) { series = record(t, c) })
			evaluate(t, rules, c, series)
		})
	}
	text, err := os.ReadFile(rules)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(string(text), -1) {
		if !slices.Contains(tested, m[1]) {
			t.Errorf("no case fires %s", m[1])
		}
		if !strings.Contains(string(page), "| `"+m[1]+"` |") {
			t.Errorf("docs/operations.md does not say what to do about %s", m[1])
		}
	}
}

// interval returns the time between two scrapes. A long case has fewer, to keep the test fast.
func (c alertCase) interval() time.Duration {
	if c.lasts > time.Hour {
		return 2 * time.Minute
	}
	return 30 * time.Second
}

// record runs a case, and returns the values of each series in promtool's notation.
func record(t *testing.T, c alertCase) map[string][]string {
	ctx, stop := context.WithCancel(t.Context())
	f := &fleet{t: t, ctx: ctx, backend: memlock.New(), targets: map[string]http.Handler{}}
	page := admin.New(nil, admin.Store{Name: "main", Client: f.connect()})
	f.targets["serve"] = page
	c.start(f)
	series := map[string][]string{}
	for n := range int(c.lasts/c.interval()) + 1 {
		synctest.Wait()
		samples := f.scrape()
		for name := range samples {
			if series[name] == nil {
				series[name] = slices.Repeat([]string{"_"}, n)
			}
		}
		for name, values := range series {
			value, ok := samples[name]
			if !ok {
				value = "stale"
			}
			series[name] = append(values, value)
		}
		time.Sleep(c.interval())
	}
	stop()
	f.Wait()
	page.Close()
	for _, c := range f.clients {
		c.Close()
	}
	return series
}

// evaluate has promtool check which alerts fire over the series.
func evaluate(t *testing.T, rules string, c alertCase, series map[string][]string) {
	type object = map[string]any
	var input, want []object
	for _, name := range slices.Sorted(maps.Keys(series)) {
		input = append(input, object{"series": name, "values": strings.Join(series[name], " ")})
	}
	for _, alert := range c.fires {
		want = append(want, object{"labels": fmt.Sprintf("{alertname=%q}", alert), "value": 1})
	}
	text, err := json.Marshal(object{ // JSON is YAML
		"rule_files":          []string{rules},
		"evaluation_interval": c.interval().String(),
		"tests": []object{{
			"interval":     c.interval().String(),
			"input_series": input,
			"promql_expr_test": []object{{
				"expr":        `group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1d]))`,
				"eval_time":   c.lasts.String(),
				"exp_samples": want,
			}},
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "case.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput()
	if err != nil {
		t.Errorf("promtool, of Debian's package prometheus (make deps): %v\n%s", err, out)
	}
}

// fleet is some replicas and a web UI on one backend.
type fleet struct {
	sync.WaitGroup
	t       *testing.T
	ctx     context.Context
	backend *memlock.Driver

	mu      sync.Mutex
	drivers []*memlock.Driver
	clients []*pawl.Client
	targets map[string]http.Handler // by instance
}

func (f *fleet) connect() *pawl.Client {
	f.mu.Lock()
	defer f.mu.Unlock()
	d := f.backend.Share()
	c := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	f.drivers = append(f.drivers, d)
	f.clients = append(f.clients, c)
	return c
}

// replica returns a new client whose metrics are scraped.
func (f *fleet) replica() *pawl.Client {
	registry := prometheus.NewRegistry()
	reader, err := exporter.New(exporter.WithRegisterer(registry))
	if err != nil {
		f.t.Error(err)
	}
	meters := metric.NewMeterProvider(metric.WithReader(reader))
	c := pawlotel.Observe(f.connect(), &pawlotel.Options{MeterProvider: meters})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.targets[fmt.Sprint("replica-", len(f.targets))] = promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	return c
}

// scrape returns the value of each of pawl's series, with the labels that Prometheus adds. No rule uses buckets.
func (f *fleet) scrape() map[string]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	samples := map[string]string{}
	for instance, target := range f.targets {
		w := httptest.NewRecorder()
		target.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/metrics", nil))
		if w.Code != http.StatusOK {
			f.t.Errorf("%s: %d %s", instance, w.Code, w.Body)
		}
		for line := range strings.Lines(w.Body.String()) {
			if strings.HasPrefix(line, "pawl_") && !strings.Contains(line, "_bucket{") {
				name, value, _ := strings.Cut(strings.TrimSpace(line), "} ")
				samples[fmt.Sprintf(`%s,job="shop",instance=%q}`, name, instance)] = value
			}
		}
	}
	return samples
}

// after calls do after d.
func (f *fleet) after(d time.Duration, do func()) {
	f.Go(func() {
		if task.Sleep(f.ctx, d) {
			do()
		}
	})
}

// outage makes the backend fail for everybody.
func (f *fleet) outage() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.drivers {
		d.Break(fmt.Errorf("connection refused: %w", driver.ErrNotDone))
	}
}

func (f *fleet) hold(c *pawl.Client, name string) *pawl.Lease {
	return take(f.t, f.ctx, c.Mutex(name))
}

// requests acquires a lock every few seconds, with the deadline of a request.
func (f *fleet) requests(c *pawl.Client, name string) {
	f.every(5*time.Second, func() { c.With(pawl.Options{Wait: 2 * time.Second}).Mutex(name).Do(f.ctx, working(0)) })
}

// tries tries a lock every few seconds.
func (f *fleet) tries(m pawl.Locker) {
	f.every(5*time.Second, func() {
		l, err := m.TryLock(f.ctx)
		if err == nil {
			l.Unlock()
		}
	})
}

// every calls do repeatedly, each time after a pause.
func (f *fleet) every(pause time.Duration, do func()) {
	f.Go(func() {
		for task.Sleep(f.ctx, pause) {
			do()
		}
	})
}

// once has three replicas call a Once whose function takes d.
func (f *fleet) once(d time.Duration) {
	for range 3 {
		c := f.replica()
		f.Go(func() {
			pawl.Once(f.ctx, c, "migration", time.Hour, func(ctx context.Context) (int, error) {
				return 0, working(d)(ctx)
			})
		})
	}
}

func (f *fleet) schedule(c *pawl.Client, period time.Duration, fn func(context.Context) error) {
	f.Go(func() { c.Schedule("report", period).Run(f.ctx, fn) })
}

// working returns a function that takes d.
func working(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		task.Sleep(ctx, d)
		return ctx.Err()
	}
}
