package testkit

import (
	"log"
	"log/slog"
	"strings"
	"sync"
	"testing"
)

// DefaultLog collects some lines of [slog.Default].
type DefaultLog struct {
	text string

	mu    sync.Mutex
	lines []string
}

// CaptureDefaultLog collects the lines that contain text, until the test ends. That test cannot be parallel.
func CaptureDefaultLog(t testing.TB, text string) *DefaultLog {
	logger, output, flags := slog.Default(), log.Writer(), log.Flags()
	t.Cleanup(func() {
		slog.SetDefault(logger)
		log.SetOutput(output)
		log.SetFlags(flags)
	})

	l := &DefaultLog{text: text}
	slog.SetDefault(slog.New(slog.NewTextHandler(l, nil)))
	return l
}

func (l *DefaultLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if strings.Contains(string(line), l.text) {
		l.lines = append(l.lines, string(line))
	}
	return len(line), nil
}

// WantWarning checks that one warning with all of parts was logged since the last call, or none if there are no parts.
func (l *DefaultLog) WantWarning(t testing.TB, when string, parts ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := l.lines
	l.lines = nil

	if len(lines) != min(len(parts), 1) {
		t.Fatalf("%s: %d warnings: %q", when, len(lines), lines)
	}
	for _, part := range parts {
		if !strings.Contains(lines[0], "level=WARN") || !strings.Contains(lines[0], part) {
			t.Errorf("%s: got %q, want a warning with %q", when, lines[0], part)
		}
	}
}
