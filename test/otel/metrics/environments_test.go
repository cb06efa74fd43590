package metrics_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// An environment is a deployment in a Prometheus that several share. The zero value has neither label.
type environment struct{ cluster, namespace string }

var (
	production = environment{"eu", "prod"}
	staging    = environment{"eu", "staging"}
	overseas   = environment{"us", "prod"}
)

// labels returns the environment's labels in PromQL, each followed by a comma.
func (e environment) labels() string {
	if e == (environment{}) {
		return ""
	}
	return fmt.Sprintf("cluster=%q,namespace=%q,", e.cluster, e.namespace)
}

// share returns one recording with the series of all environments. It counts the losses of production.
func share(all map[environment]recording) recording {
	shared := recording{values: map[series][]string{}, losses: all[production].losses}
	for e, r := range all {
		for s, values := range r.values {
			s.environment = e
			shared.values[s] = values
		}
	}
	return shared
}

// Every alert of production fires as it does alone, beside two busier environments with the same job and backend names.
// Those raise no alert, although their backends restart meanwhile.
func TestAlertsKeepEnvironmentsApart(t *testing.T) {
	for _, x := range faults {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			c := x.inService(0, busyPause)
			c.environment = production
			healthy := record(t, alertCase{lasts: c.lasts, monitoredFrom: c.monitoredFrom, start: func(f *fleet) {
				stock := f.replica().Mutex("stock")
				f.after(c.monitoredFrom, func() { f.every(second/4, func() { f.try(stock) }) })
				f.after(onset+4*minute+second/8, func() { f.outage(15 * second) }) // between two calls
			}})
			evaluate(t, c, share(map[environment]recording{production: record(t, c), staging: healthy, overseas: healthy}))
		})
	}
}

// A cluster that joins a shared store brings old events, as a new Prometheus does. The events of a new namespace are new.
func TestAlertsOfANewEnvironment(t *testing.T) {
	const joins = 10 * minute
	events := []firing{{alert: lost}, {alert: lateWrite}, {alert: unknown}, {alert: notice}}
	for i := range events {
		events[i].begins, events[i].ends = joins, joins+5*minute
	}
	for established, fires := range map[environment][]firing{overseas: nil, staging: events} {
		t.Run("beside "+established.cluster+" "+established.namespace, func(t *testing.T) {
			t.Parallel()
			c := alertCase{lasts: 20 * minute, environment: production, fires: fires,
				start: func(f *fleet) { f.after(minute, func() { f.causeEvents(f.startProcess(), "pool") }) }}
			joining := record(t, c)
			for _, values := range joining.values {
				copy(values, slices.Repeat([]string{"_"}, int(joins/step)))
			}
			if fires == nil {
				joining.losses = 0
			}
			idle := record(t, alertCase{lasts: c.lasts, start: func(f *fleet) { f.replica() }})
			evaluate(t, c, share(map[environment]recording{production: joining, established: idle}))
		})
	}
}

// No recording reaches every clause of the rules, so this test reads them.
func TestAlertsGroupAndJoinByEnvironment(t *testing.T) {
	rules := regexp.MustCompile(`(?m)#.*|summary:.*`).ReplaceAllString(readFile(t, rulesFile), "")
	rules = strings.ReplaceAll(rules, "unless on (cluster) (up unless on (cluster) up ", "") // the age of a Prometheus
	clauses := regexp.MustCompile(`\b(sum|min|max|avg|count|group|on|absent)\b[^(]*\([^)]*\)`)
	for _, clause := range clauses.FindAllString(rules, -1) {
		if !strings.Contains(clause, "(cluster, namespace, ") {
			t.Errorf("%s mixes environments", clause)
		}
	}
}

func TestDashboardSelectsAnEnvironmentInEveryQuery(t *testing.T) {
	selector := regexp.MustCompile(`pawl_\w+\{[^}]*\}`)
	for name, query := range dashboardQueries(t, production, time.Minute) {
		for _, s := range selector.FindAllString(query, -1) {
			if !strings.Contains(s, `cluster=~"eu",namespace=~"prod"`) {
				t.Errorf("%s: %s mixes environments", name, s)
			}
		}
	}
}

// rulesOfTheManual returns the name of a file with the sample rules of docs/operations that contain the text with.
func rulesOfTheManual(t *testing.T, with string) string {
	rules := "groups:\n- name: samples\n  rules:\n"
	page := readFile(t, "../../../docs/operations/monitoring.md") + readFile(t, "../../../docs/operations/repairing-jobs.md")
	for _, m := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(page, -1) {
		if !strings.Contains(m[1], with) {
			continue
		}
		for line := range strings.Lines(m[1]) {
			rules += "  " + line
		}
	}
	file := filepath.Join(t.TempDir(), "samples.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// The sample rules of docs/operations fire if production lacks a series that other environments have.
func TestAlertSamplesOfTheManual(t *testing.T) {
	file := rulesOfTheManual(t, "")
	for _, c := range []struct {
		healthy []environment
		fires   []firing
	}{
		{healthy: []environment{production, staging, overseas}},
		{healthy: []environment{staging, overseas}, fires: []firing{{alert: "NoReport"}, {alert: "MetricsMissing"}}},
	} {
		var input []object
		for _, e := range c.healthy {
			input = append(input, object{"series": `up{` + e.labels() + `job="pawl-serve"}`, "values": "1x10"},
				object{"series": `pawl_job_last_success_timestamp_seconds{` + e.labels() + `name="report"}`, "values": "0x10"})
		}
		checks := &queries{end: 10 * minute, interval: minute}
		checks.wantOnly(c.fires)
		runPromtool(t, file, minute, object{"interval": "1m", "input_series": input, "promql_expr_test": checks.tests})
	}
}
