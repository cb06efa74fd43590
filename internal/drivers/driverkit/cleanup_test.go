package driverkit

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestCleanupFailuresWarnOnceUnlessTheyAreOccasional(t *testing.T) {
	for runs, want := range map[string]int{"": 0, "+": 0, "-": 1, "--": 1, "---": 1, "----": 1, "-+": 0, "+--": 0, "+---": 1} {
		var out strings.Builder
		var f CleanupFailures
		log := slog.New(slog.NewTextHandler(&out, nil))
		for _, run := range runs {
			f.Note(log, "test", map[rune]error{'-': errors.New("failure")}[run])
		}
		f.Close()
		f.Close()
		if got := strings.Count(out.String(), "\n"); got != want {
			t.Errorf("the runs %q: %d warnings, want %d", runs, got, want)
		}
	}
}
