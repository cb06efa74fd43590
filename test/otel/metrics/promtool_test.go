package metrics_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const rulesFile = "../../../otel/alerts.yaml"

// An alertCase is a deployment that runs in fake time. Its real metrics are scraped, and promtool evaluates the rules
// over them, so a rule that names a series which nothing exports fails its case.
type alertCase struct {
	name          string
	lasts         time.Duration
	start         func(*fleet)
	fires         []firing      // every alert that fires at some time
	monitoredFrom time.Duration // when Prometheus and the web UI start
	gaps          []span        // when all scrapes fail
	environment   environment   // of the alerts, and what the dashboard selects
}

// A firing is an alert that fires once, without interruption. Scrapes and evaluations may move its begin and its end by
// up to two intervals, but it may begin at most one step early.
type firing struct {
	alert        string
	begins, ends time.Duration // ends is 0 if it still fires at the end of the case
	leeway       time.Duration // for an alert that depends on when calls arrive: it may move that much further
}

type object = map[string]any

// evaluate has promtool check the alerts and the dashboard over a recording, with scrapes every 15 and 60 s.
func evaluate(t *testing.T, c alertCase, r recording) {
	rules := readFile(t, rulesFile)
	for _, interval := range []time.Duration{step, time.Minute} {
		t.Run(interval.String(), func(t *testing.T) {
			var input []object
			for s := range r.values {
				if strings.Contains(rules, s.metric) {
					input = append(input, object{"series": s.String(), "values": r.scrapedEvery(interval, s)})
				}
			}
			checks := &queries{origin: c.monitoredFrom, end: c.lasts, interval: interval, environment: c.environment}
			checks.wantOnly(c.fires)
			for _, want := range c.fires {
				checks.wantTimes(want)
				checks.wantLabels(want.alert)
			}
			if c.lasts < 30*time.Minute { // promtool limits the samples of a query.
				checks.wantOnDashboard(t, c.fires, r.losses)
			}
			halfStep := fmt.Sprintf("%dms", step.Milliseconds()/2)
			runPromtool(t, rulesFile, interval, object{"interval": halfStep, "input_series": input,
				"promql_expr_test": checks.tests})
		})
	}
}

func runPromtool(t *testing.T, rules string, interval time.Duration, test object) {
	rules, err := filepath.Abs(rules)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(object{ // JSON is YAML
		"rule_files":          []string{rules},
		"evaluation_interval": interval.String(),
		"tests":               []object{test},
	})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "case.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("promtool", "test", "rules", file)
	cmd.Env = append(os.Environ(), "GOGC=400", "GOMAXPROCS=1") // The cases run in parallel, and this saves time.
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("promtool, of Debian's package prometheus (make deps): %v\n%s", err, out)
	}
}

// queries are the assertions that promtool makes at the end of a case.
type queries struct {
	origin, end time.Duration // promtool counts time from origin
	interval    time.Duration
	environment environment
	tests       []object
}

// want asserts the result of a query. promtool prints the query of a failure, so the message is a comment in it.
func (q *queries) want(message, query string, samples ...object) {
	q.tests = append(q.tests, object{"expr": "# " + message + "\n" + query,
		"eval_time": (q.end - q.origin).String(), "exp_samples": samples})
}

// overTime aggregates a query over the whole case.
func (q *queries) overTime(aggregation, query string) string {
	return fmt.Sprintf("%s_over_time((%s)[%v:%v])", aggregation, query, q.end-q.origin+step, q.interval)
}

func (q *queries) wantOnly(fires []firing) {
	var alerts []object
	for _, want := range fires {
		alerts = append(alerts, object{"labels": fmt.Sprintf("{alertname=%q}", want.alert), "value": 1})
	}
	q.want("other alerts fire", `group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1d]))`, alerts...)
}

func (q *queries) wantTimes(want firing) {
	times := fmt.Sprintf(`max(timestamp(ALERTS{alertname=%q,alertstate="firing"})) + %v`,
		want.alert, q.origin.Seconds())
	first, last := q.overTime("min", times), q.overTime("max", times)
	leeway := 2*q.interval + want.leeway
	ends := span{want.ends - leeway, min(want.ends+leeway, q.end-q.interval)}
	if want.ends == 0 {
		ends = span{q.end, q.end}
	}
	q.wantWithin(want.alert+" must begin", first, span{want.begins - step, want.begins + leeway})
	q.wantWithin(want.alert+" must end", last, ends)
	q.want(want.alert+" flaps",
		fmt.Sprintf("(%s - %s) / %v >= %s", last, first, q.interval.Seconds(), q.overTime("count", times)))
}

func (q *queries) wantWithin(message, seconds string, s span) {
	from, to := s.from.Seconds(), s.to.Seconds()
	q.want(fmt.Sprintf("%s after %v to %v s", message, from, to),
		fmt.Sprintf("%s < %v or %s > %v", seconds, from, seconds, to))
}

func (q *queries) wantLabels(alert string) {
	want := alertLabels[alert]
	present := strings.ReplaceAll(want.others+",", ",", `!="",`)
	matching := fmt.Sprintf(
		"group by (alertname, alertstate, severity, cluster, namespace, %s) (ALERTS{severity=%q, cluster=%q, namespace=%q, %s})",
		want.others, want.severity, q.environment.cluster, q.environment.namespace, present)
	q.want(alert+" has other labels",
		q.overTime("count", fmt.Sprintf(`ALERTS{alertname=%q, alertstate="firing"} unless %s`, alert, matching)))
}

// wantOnDashboard asserts that the dashboard counts the lost leases, and that a graph of events shows one exactly if
// its alert fires.
func (q *queries) wantOnDashboard(t *testing.T, fires []firing, losses int64) {
	board := dashboardQueries(t, q.environment, 4*q.interval) // as Grafana chooses it
	q.want("the dashboard counts other losses", "("+board["Lost in the last hour/A"]+") or vector(0)",
		object{"labels": "{}", "value": losses})
	const events = "Losses, unknown outcomes, refused late writes, backend failures"
	for alert, graph := range map[string]string{lost: events + "/A", unknown: events + "/B", lateWrite: events + "/C",
		notice: "Notices/A"} {
		var shown []object
		if slices.ContainsFunc(fires, func(want firing) bool { return want.alert == alert }) {
			shown = []object{{"labels": "{}", "value": 1}}
		}
		// The graph has a line of its own for the leases that Close has ended.
		const closing = `label_replace(vector(1), "pawl_lock_loss_reason", "closing", "", "")`
		q.want("the dashboard disagrees with "+alert,
			fmt.Sprintf("group(%s > 0 unless %s)", q.overTime("max", board[graph]), closing), shown...)
	}
}

// dashboardQueries returns the queries of the dashboard, by their panel's title and their letter. A label that selected
// leaves empty is set to "All".
func dashboardQueries(t *testing.T, selected environment, rateInterval time.Duration) map[string]string {
	var board struct {
		Templating struct {
			List []struct{ Name, AllValue string }
		}
		Panels []struct {
			Title   string
			Targets []struct{ RefID, Expr string }
		}
	}
	err := json.Unmarshal([]byte(readFile(t, "../../../otel/dashboard.json")), &board)
	chosen := map[string]string{"cluster": selected.cluster, "namespace": selected.namespace}
	values := []string{"$__rate_interval", rateInterval.String()}
	for _, variable := range board.Templating.List {
		values = append(values, "$"+variable.Name, cmp.Or(chosen[variable.Name], variable.AllValue))
	}
	variables := strings.NewReplacer(values...)
	all := map[string]string{}
	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			all[panel.Title+"/"+target.RefID] = variables.Replace(target.Expr)
		}
	}
	if err != nil || len(all) == 0 {
		t.Fatal("the dashboard has no queries: ", err)
	}
	return all
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
