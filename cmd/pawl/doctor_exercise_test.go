//go:build linux

package main

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// exerciseReport is the output of pawl doctor --exercise --json.
type exerciseReport struct {
	Findings []struct{ Check, Level, Why string }
	Exercise struct {
		Version string
		Checks  []struct{ Check, Level, Why string }
		Names   []string
		Left    []struct{ Name, What string }
	}
}

func parseExercise(t *testing.T, p *proc) (r exerciseReport) {
	t.Helper()
	if err := json.Unmarshal([]byte(p.out.String()), &r); err != nil {
		t.Fatal(err)
	}
	if len(r.Exercise.Checks) != 9 || len(r.Exercise.Names) == 0 || r.Exercise.Version == "" {
		t.Fatalf("the report is incomplete: %+v", r)
	}
	return r
}

func wantNoLocks(t *testing.T, s *sandbox) {
	t.Helper()
	ls := s.start("ls", "--json")
	ls.wantCode(0)
	if strings.Contains(ls.out.String(), "pawl-doctor-") {
		t.Errorf("locks are left: %s", ls.out.String())
	}
}

// checkExercise tries the locks of a healthy backend that has every kind. A busy machine may cause skipped checks, but
// nothing worse.
func checkExercise(t *testing.T, s *sandbox) {
	p := s.start("doctor", "--exercise", "--json")
	p.wantCode(0)
	p.wantErr("trying contention (step 2 of 7)")
	r := parseExercise(t, p)
	skipped := 0
	for _, c := range r.Exercise.Checks {
		switch c.Level {
		case "ok":
		case "skipped":
			skipped++
			t.Logf("%s was skipped: %s", c.Check, c.Why)
		default:
			t.Errorf("%s%s: %s: %s", testkit.ViolationIf(c.Level == "failure"), c.Check, c.Level, c.Why)
		}
	}
	if skipped > len(r.Exercise.Checks)/2 {
		t.Errorf("%d checks were skipped", skipped)
	}
	if len(r.Exercise.Left) == 0 {
		wantNoLocks(t, s)
	}
}

func TestExerciseCleansUpAfterCtrlC(t *testing.T) {
	t.Parallel()
	s := &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_BACKEND=file://" + t.TempDir()}}
	p := s.start("doctor", "--exercise", "--json")
	testkit.Eventually(t, "locks are held", func() bool { return strings.Contains(p.err.String(), "trying notification") })
	p.Process.Signal(os.Interrupt)
	p.wantCode(130)
	r := parseExercise(t, p)
	if last := r.Exercise.Checks[8]; last.Level != "skipped" || !strings.Contains(last.Why, "interrupted") {
		t.Errorf("the last check: %+v", last)
	}
	if summary := r.Findings[len(r.Findings)-1]; summary.Check != "exercise" || summary.Level != "warning" {
		t.Errorf("the summary: %+v", summary)
	}
	wantNoLocks(t, s)
}
