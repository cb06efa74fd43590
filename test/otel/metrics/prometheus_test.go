// Package metrics_test checks the metrics, dashboard and alerts of package pawlotel against a real Prometheus.
package metrics_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/attribute"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	pawlotel "github.com/pawl-lock/pawl/otel"
)

// Every query of the dashboard finds something in a Prometheus that scrapes a program in trouble, and the alerts
// about locks fire with their texts. TestAlertsOfFaults checks when each rule fires and when it does not.
func TestDashboardAndAlerts(t *testing.T) {
	troubled := startTroubledProgram(t)
	prom := startPrometheus(t, map[environment]*program{{}: troubled})
	prom.wantDashboard(t, environment{})
	for _, a := range append(alertsOfTrouble, "Texts") {
		prom.until(t, "alert "+a, fmt.Sprintf(`ALERTS{alertname=%q,alertstate="firing"}`, a))
	}
	r, err := http.Get(string(prom) + "/api/v1/alerts")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if text, err := io.ReadAll(r.Body); err != nil || strings.Contains(string(text), "error expanding") ||
		!strings.Contains(string(text), "of job:{id} was lost") {
		t.Errorf("the alerts say: %s (%v)", text, err)
	}
	checkNames(t, troubled.web.URL)
}

// The same program is scraped beside healthy ones, which have the same job and share one label of its environment.
func TestDashboardAndAlertsInASharedPrometheus(t *testing.T) {
	healthy := startProgram(t)
	locks := healthy.client(t, memlock.New(), "near").With(pawl.Options{TTL: time.Hour})
	defer take(t, t.Context(), locks.Mutex("fine")).Unlock()
	prom := startPrometheus(t,
		map[environment]*program{production: startTroubledProgram(t), staging: healthy, overseas: healthy})
	prom.wantDashboard(t, environment{})
	prom.wantDashboard(t, production)
	for _, a := range alertsOfTrouble {
		prom.until(t, "alert "+a, fmt.Sprintf(`ALERTS{%salertname=%q,alertstate="firing"}`, production.labels(), a))
	}
	for _, other := range []environment{staging, overseas} {
		board := dashboardQueries(t, other, 5*time.Second)
		prom.until(t, "one lease in "+other.labels(), board["Held now/A"]+" == 1")
		prom.until(t, "no waiter in "+other.labels(), "absent("+board["Waiting now/A"]+" > 0)")
		prom.until(t, "no alert in "+other.labels(), "absent(last_over_time(ALERTS{"+other.labels()+"}[1h]))")
	}
}

var alertsOfTrouble = []string{lost, waiterStuck, renewalsFail, unknown, lateWrite, notice, blocked}

// program is a process that exports metrics.
type program struct {
	web    *httptest.Server
	meters *metric.MeterProvider
}

func startProgram(t *testing.T) *program {
	registry := prometheus.NewRegistry()
	out, err := exporter.New(exporter.WithRegisterer(registry))
	if err != nil {
		t.Fatal(err)
	}
	web := httptest.NewServer(promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	t.Cleanup(web.Close)
	return &program{web, metric.NewMeterProvider(metric.WithReader(out))}
}

func (p *program) client(t *testing.T, d *memlock.Driver, name string) *pawl.Client {
	c := pawl.New(d).With(pawl.Options{Group: "job:{id}", TTL: time.Second, Logger: slog.New(slog.DiscardHandler)})
	c = pawlotel.Observe(c, &pawlotel.Options{MeterProvider: p.meters,
		Attributes: []attribute.KeyValue{attribute.String("store", name)}})
	t.Cleanup(func() { c.Close() })
	return c
}

func startTroubledProgram(t *testing.T) *program {
	p := startProgram(t)
	store := memlock.New()
	far := store.Share()
	a, b := p.client(t, store, "near"), p.client(t, far, "far")
	var wg sync.WaitGroup
	wg.Go(func() { trouble(t.Context(), a, store) })
	wg.Go(func() { outages(t.Context(), b, far) })
	t.Cleanup(wg.Wait)
	return p
}

// checkNames has promtool check the exposition.
func checkNames(t *testing.T, url string) {
	r, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	cmd := exec.Command("promtool", "check", "metrics")
	cmd.Stdin = r.Body
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("promtool check metrics: %v\n%s", err, out)
	}
}

// trouble has everything go wrong, again and again.
func trouble(ctx context.Context, c *pawl.Client, store *memlock.Driver) {
	stuck, err := c.Mutex("stuck").Lock(ctx)
	if err != nil {
		return
	}
	defer stuck.Unlock()
	go c.Mutex("stuck").Lock(ctx)
	go c.Schedule("job", 100*time.Millisecond).Run(ctx, func(context.Context) error { return errors.New("no luck") })
	var gate fence.Gate
	for ctx.Err() == nil {
		c.Mutex("stuck").TryLock(ctx)
		c.Mutex("fine").Do(ctx, func(context.Context) error { time.Sleep(10 * time.Millisecond); return nil })
		if l, err := c.Mutex("late").Lock(ctx); err == nil {
			store.Expire("late")
			gate.Claim("row", l)
			l.Unlock()
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// outages cuts a client off while it holds a lock, so that a renewal fails and an Unlock is not confirmed.
func outages(ctx context.Context, c *pawl.Client, store *memlock.Driver) {
	for ctx.Err() == nil {
		if l, err := c.Mutex("cut").Lock(ctx); err == nil {
			store.Break(errors.New("connection reset"))
			time.Sleep(400 * time.Millisecond)
			l.Unlock()
			store.Break(nil)
		}
	}
}

type server string

// startPrometheus runs a Prometheus that scrapes programs and has the rules of alerts.yaml, with shorter times.
func startPrometheus(t *testing.T, programs map[environment]*program) server {
	t.Helper()
	var targets []string
	for e, p := range programs { // Prometheus drops empty labels.
		targets = append(targets, fmt.Sprintf("{targets: [%q], labels: {cluster: %q, namespace: %q}}",
			p.web.Listener.Addr(), e.cluster, e.namespace))
	}
	dir := t.TempDir()
	files := map[string]string{
		"alerts.yaml": strings.NewReplacer("for: 1m", "for: 0s", "[5m]", "[5s]", "> 60", "> 1",
			"> 120", "> 1", "offset 2m15s", "offset 1s").Replace(readFile(t, rulesFile)),
		"texts.yaml": textRules(t),
		"prometheus.yaml": fmt.Sprintf(`
global: {scrape_interval: 250ms, scrape_timeout: 250ms, evaluation_interval: 250ms}
rule_files: [alerts.yaml, texts.yaml]
scrape_configs: [{job_name: shop, static_configs: [%s]}]
`, strings.Join(targets, ", ")),
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	p, err := testkit.Start(exec.Command("prometheus", "--config.file="+filepath.Join(dir, "prometheus.yaml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+addr, "--log.level=warn"),
		filepath.Join(dir, "log"))
	if err != nil {
		t.Fatalf("%v: it is Debian's package prometheus (make deps)", err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Log(p.Output())
		}
	})
	return server("http://" + addr)
}

// textRules returns a rule that always fires, so that Prometheus expands the texts of all alerts.
func textRules(t *testing.T) string {
	var texts []string
	for i, m := range regexp.MustCompile(`summary: (.*)`).FindAllStringSubmatch(readFile(t, rulesFile), -1) {
		texts = append(texts, fmt.Sprintf("text%d: %s", i, m[1]))
	}
	return fmt.Sprintf("groups: [{name: texts, rules: [{alert: Texts, expr: vector(1), annotations: {%s}}]}]",
		strings.Join(texts, ", "))
}

// wantDashboard waits until every query of the dashboard has a result above 0.
func (s server) wantDashboard(t *testing.T, selected environment) {
	t.Helper()
	for name, query := range dashboardQueries(t, selected, 5*time.Second) {
		s.until(t, name, "("+strings.ReplaceAll(query, "15s", "1s")+") > 0")
	}
}

// until waits until a query has a result.
func (s server) until(t *testing.T, what, query string) {
	t.Helper()
	var got struct {
		Status, Error string
		Data          struct{ Result []any }
	}
	var last error
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		r, err := http.Get(string(s) + "/api/v1/query?query=" + url.QueryEscape(query))
		if last = err; err != nil {
			continue
		}
		last = json.NewDecoder(r.Body).Decode(&got)
		r.Body.Close()
		if got.Status == "error" {
			t.Errorf("%s: %s", what, got.Error)
			return
		}
		if len(got.Data.Result) > 0 {
			return
		}
	}
	t.Errorf("%s: nothing (%v)", what, last)
}
