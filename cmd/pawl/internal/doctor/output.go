package doctor

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
)

// output prints text as results arrive, or one JSON object at the end.
type output struct {
	w       io.Writer
	asJSON  bool
	store   string
	version string // of the program

	findings []driver.Finding
	exercise *exerciseJSON // nil: no lock was tried
	err      error         // of the first write that failed
}

// outputLine is a finding, or the result of a check of the exercise.
type outputLine struct {
	Check  string   `json:"check"`
	Level  string   `json:"level"`
	Why    string   `json:"why"`
	Remedy string   `json:"remedy,omitempty"`
	Log    []string `json:"log,omitempty"`
}

func lineOf(f driver.Finding) outputLine {
	return outputLine{Check: f.Check, Level: f.Level.String(), Why: console.Reword(f.Why),
		Remedy: console.Reword(f.Remedy)}
}

func (o *output) add(found ...driver.Finding) {
	o.findings = append(o.findings, found...)
	for _, f := range found {
		o.print(lineOf(f))
	}
}

// print does nothing if the output is JSON.
func (o *output) print(l outputLine) {
	if o.asJSON {
		return
	}
	text := fmt.Sprintf("%-8s %s: %s\n", l.Level, l.Check, console.Escape(l.Why))
	if l.Remedy != "" {
		text += fmt.Sprintf("%8s %s\n", "", "-> "+console.Escape(l.Remedy))
	}
	_, err := io.WriteString(o.w, text)
	o.err = cmp.Or(o.err, err)
}

// finish prints the JSON object, and returns the first error of any write.
func (o *output) finish() error {
	if !o.asJSON {
		return o.err
	}
	lines := make([]outputLine, len(o.findings))
	for i, f := range o.findings {
		lines[i] = lineOf(f)
	}
	return json.NewEncoder(console.JSONWriter{Writer: o.w}).Encode(struct {
		Store    string        `json:"store"`
		Findings []outputLine  `json:"findings"`
		Exercise *exerciseJSON `json:"exercise,omitempty"`
	}{o.store, lines, o.exercise})
}

func (o *output) worst() (level driver.Level) {
	for _, f := range o.findings {
		level = max(level, f.Level)
	}
	return level
}
