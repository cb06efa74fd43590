package admin

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/internal/command/watch"
)

// lastSuccessMetric is the only gauge of a stale job. That success remains a fact, and the manual's rule for a missed job
// would take its absence for a missing history.
const lastSuccessMetric = "pawl_job_last_success_timestamp_seconds"

// jobMetrics are the gauges of each job. A time or a duration is 0 if there is none.
var jobMetrics = []struct {
	name, help string
	of         func(watch.Job) float64
}{
	{"pawl_job_failing", "Whether the latest tick has failed, or the runs keep being interrupted.",
		func(j watch.Job) float64 { return oneIf(j.Failing) }},
	{"pawl_job_overdue", "Whether the job is behind its plan.",
		func(j watch.Job) float64 { return oneIf(j.Overdue != "") }},
	{"pawl_job_paused", "Whether the job is paused. It is then neither failing nor overdue.",
		func(j watch.Job) float64 { return oneIf(j.Pause != nil) }},
	{"pawl_job_outstanding_ticks",
		"Ticks that have failed, or were skipped although nobody chose that, until they succeed or are dismissed.",
		func(j watch.Job) float64 { return float64(j.Outstanding + j.Ticks.Dropped) }},
	{"pawl_job_running", "Whether a run is in progress.",
		func(j watch.Job) float64 { return oneIf(j.Running != nil) }},
	{lastSuccessMetric, "When the last known successful run ended.", func(j watch.Job) float64 {
		if j.LastSuccess == nil {
			return 0
		}
		return unixSeconds(j.LastSuccess.Started.Add(j.LastSuccess.Duration))
	}},
	{"pawl_job_last_duration_seconds", "How long the last run took.", func(j watch.Job) float64 {
		if j.Last == nil {
			return 0
		}
		return j.Last.Duration.Seconds()
	}},
	{"pawl_job_next_tick_timestamp_seconds", "When the next tick is due.",
		func(j watch.Job) float64 { return unixSeconds(j.Next) }},
}

// writeJobMetrics labels a job with "name", because Prometheus sets "job" itself.
func writeJobMetrics(w io.Writer, v *watch.View) {
	for _, m := range jobMetrics {
		fmt.Fprintf(w, "# HELP %s %s\n# TYPE %s gauge\n", m.name, m.help, m.name)
		for _, j := range v.Jobs {
			if v.IsStale(&j) && m.name != lastSuccessMetric {
				continue
			}
			fmt.Fprintf(w, "%s{store=\"%s\",name=\"%s\"} %s\n", m.name, labelEscaper.Replace(j.Backend.Name),
				labelEscaper.Replace(watch.Plain(j.Name)), strconv.FormatFloat(m.of(j), 'f', -1, 64))
		}
	}
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.Unix())
}
