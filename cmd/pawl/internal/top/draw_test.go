package top

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

var styles = regexp.MustCompile("\x1b\\[[0-9;]*m")

// frame returns the text of a screen, and checks that it fits and has no control character but the styles.
func frame(t *testing.T, top *top, width, height int) string {
	t.Helper()
	lines := top.draw(width, height)
	for i, line := range lines {
		if lines[i] = styles.ReplaceAllString(line, ""); console.Width(lines[i]) > width ||
			console.Escape(lines[i]) != lines[i] {
			t.Errorf("%d columns: %q", width, line)
		}
	}
	return strings.Join(lines, "\n")
}

func TestConfirmationFits(t *testing.T) {
	hostile := strings.Repeat("订单\x1b]0;title\x07\u202e", 20)
	store := &watch.Backend{Name: "main"}
	for _, h := range []pawl.Holder{{Label: hostile, Host: hostile, Token: 1798225340305223}, {ID: hostile}} {
		lock := &watch.Lock{Backend: store, Name: hostile, Holds: []watch.Hold{{Holder: h}}, Queue: []pawl.Holder{h}}
		top := &top{board: &watch.Board{Backends: []*watch.Backend{store}}, store: store, name: hostile,
			view:       &watch.View{At: time.Now(), Rows: []watch.Row{{Lock: lock, Severity: watch.Stuck}}},
			confirming: &lock.Holds[0]}
		top.open = true
		frame(t, top, 20, 5)
		text := frame(t, top, 80, 24)
		if n := strings.Count(text, "\n") + 1; n != 24 {
			t.Errorf("%d lines", n)
		}
		for _, want := range []string{"Force-release 订单", "the next one will work beside it.",
			"and Enter to confirm, or Esc to cancel: _"} {
			if !strings.Contains(text, want) {
				t.Errorf("the screen lacks %q:\n%s", want, text)
			}
		}
	}
}

func TestDeniedIsNotUnavailable(t *testing.T) {
	store := &watch.Backend{Name: "main"}
	top := &top{board: &watch.Board{Backends: []*watch.Backend{store}}, view: &watch.View{Backends: []*watch.Backend{store},
		States: map[*watch.Backend]watch.State{store: {Err: fmt.Errorf("\x1b[2J: %w", pawl.ErrDenied)}}}}
	text := frame(t, top, 80, 24)
	if !strings.Contains(text, "main: access denied") || strings.Contains(text, "No locks") {
		t.Errorf("the screen shows:\n%s", text)
	}
}

func justRead(j pawl.Job) watch.Job { return watch.JudgeJob(j, time.Now()) }

func TestNamesTroubledJobs(t *testing.T) {
	store := &watch.Backend{Name: "main"}
	jobs := []watch.Job{justRead(pawl.Job{Name: "report\x1b[2J"}), justRead(pawl.Job{Name: "backup"})}
	jobs[0].Failing = true
	top := &top{board: &watch.Board{Backends: []*watch.Backend{store}}, view: &watch.View{Jobs: jobs, TroubledJobs: 1}}
	text := frame(t, top, 80, 24)
	if !strings.Contains(text, `Jobs: report\x1b[2J is failing`) || strings.Contains(text, "backup") {
		t.Errorf("the screen shows:\n%s", text)
	}
}

func TestNamesARefusingLockAndAPausedJob(t *testing.T) {
	store := &watch.Backend{Name: "main"}
	top := &top{
		view: &watch.View{Backends: []*watch.Backend{store, {Name: "other"}},
			Rows: []watch.Row{{Lock: &watch.Lock{Backend: store, Name: "stock"}, Severity: watch.Stuck, Refusing: true}},
			Jobs: []watch.Job{justRead(pawl.Job{Name: "report", Pause: &pawl.JobPause{}})}}}
	s := &screen{width: 80}
	top.troubledJobs(s)
	top.summary(s, top.firstStuck())
	got := styles.ReplaceAllString(strings.Join(s.lines, "\n"), "")
	if got != "Jobs: report is paused\nstock is stuck in main, and turns callers away" {
		t.Errorf("the screen shows:\n%s", got)
	}
	var table strings.Builder
	if err := Plain(&table, top.view); err != nil || !strings.Contains(table.String(), "stuck") {
		t.Errorf("the plain table is %q, %v", &table, err)
	}
}

func TestAttributesNoHoldToAnotherHolder(t *testing.T) {
	for labels, want := range map[string]string{
		"api@a api@a":                   "api@a ×2",
		"api@a api@b api@b api@b api@a": "api@a ×2 and 3 more", // the oldest holder, whose age the row shows
	} {
		lock := &watch.Lock{}
		for label := range strings.FieldsSeq(labels) {
			lock.Holds = append(lock.Holds, watch.Hold{Holder: pawl.Holder{Label: label}})
		}
		if got := holders(watch.Row{Lock: lock}, time.Time{}); got != want {
			t.Errorf("%s are shown as %q, want %q", labels, got, want)
		}
	}
}

func TestSummaryAndTableStateOnlyWhatIsKnown(t *testing.T) {
	now := time.Now()
	undated := watch.Hold{Holder: pawl.Holder{Since: now.Add(-119 * time.Minute)}, About: true}
	store, s := &watch.Backend{Name: "main"}, &screen{width: 80}
	row := watch.Row{Lock: &watch.Lock{Backend: store, Name: "stock", Holds: []watch.Hold{undated}}}
	top := &top{view: &watch.View{At: now, Rows: []watch.Row{row}}}
	if text := line(columnsFor(top.view, 80), &row, now, 80); !strings.Contains(text, "≥119 min") {
		t.Errorf("a hold of unknown start is shown as %q", text)
	}

	top.summary(s, &watch.Row{Lock: &watch.Lock{Backend: store, Name: "stock", Waiters: 2}})
	if !strings.Contains(s.lines[0], "stock is free, with 2 waiting") {
		t.Errorf("a lock without a holder is shown as %q", s.lines)
	}
}
