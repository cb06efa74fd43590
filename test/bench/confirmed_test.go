package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

func TestConfirmedSectionComparesEachClientWithItself(t *testing.T) {
	r := &report{confirmed: confirmedResults{roundTrip: 2340 * time.Microsecond, rates: map[confirmedCase]float64{
		{"pawl", 0, 256}: 10_000, {"pawl", 1, 256}: 8000,
		{setNX, 0, 256}: 4000, {setNX, 1, 256}: 3600,
	}}}
	section, err := r.render(confirmedPart)
	for _, want := range []string{"2.3 ms", "| yes | pawl | – | – | **8,000** | 0.80 |\n", "| 3,600 | **0.90** |\n"} {
		if err != nil || !strings.Contains(section, want) {
			t.Errorf("%v; no %q in:\n%s", err, want, section)
		}
	}
}

func TestConfirmedSectionNamesAnotherMachine(t *testing.T) {
	page, err := new(report).render(wholePage)
	if err != nil {
		t.Fatal(err)
	}
	section := confirmedPart
	section.measure = func(*report, context.Context, *options, *bench.Plan) error { return nil }
	path := filepath.Join(t.TempDir(), "page.md")
	for _, machine := range []string{describeMachine(), "another machine"} {
		if err := savePage(path, strings.ReplaceAll(page, describeMachine(), machine)); err != nil {
			t.Fatal(err)
		}
		if _, err := new(options).write(t.Context(), section, path, nil); err != nil {
			t.Fatal(err)
		}
		written, _ := os.ReadFile(path)
		if n := strings.Count(string(written), describeMachine()); n != 1 {
			t.Errorf("the page of %s names this machine %d times", machine, n)
		}
	}
}
