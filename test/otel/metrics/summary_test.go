package metrics_test

import (
	"fmt"
	"os/exec"
	"testing"
	"time"
)

func TestSummariesQuoteTheNameOfAJob(t *testing.T) {
	t.Parallel()
	const name, operands = `-bob's nightly report; $HOME`, `-- '-bob'\''s nightly report; $HOME'`
	got, err := exec.Command("sh", "-c", "printf '[%s]' "+operands).Output()
	if err != nil || string(got) != "[--]["+name+"]" {
		t.Fatalf("a shell reads the operands as %s (%v)", got, err)
	}

	for _, c := range []struct{ alert, metric, summary string }{
		{failing, "pawl_job_failing",
			`The latest tick of the job %s has failed, or its runs keep being interrupted. "pawl job %s" shows why.`},
		{paused, "pawl_job_paused",
			`The job %s is paused, and skips its ticks. "pawl job %s" shows who paused it, and why.`},
	} {
		runPromtool(t, rulesFile, time.Minute, object{
			"interval":     "1m",
			"input_series": []object{{"series": fmt.Sprintf(`%s{store="main",name=%q}`, c.metric, name), "values": "1+0x70"}},
			"alert_rule_test": []object{{"alertname": c.alert, "eval_time": "70m", "exp_alerts": []object{{
				"exp_labels":      object{"severity": alertLabels[c.alert].severity, "store": "main", "name": name},
				"exp_annotations": object{"summary": fmt.Sprintf(c.summary, name, operands)},
			}}}},
		})
	}
}
