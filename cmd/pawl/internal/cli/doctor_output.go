package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
)

// doctorOutput prints text as results arrive, or one JSON object at the end.
type doctorOutput struct {
	w      io.Writer
	asJSON bool
	store  string

	findings []driver.Finding
	exercise *exerciseJSON // nil: no lock was tried
	err      error         // of the first write that failed
}

// doctorLine is a finding, or the result of a check of the exercise.
type doctorLine struct {
	Check  string   `json:"check"`
	Level  string   `json:"level"`
	Why    string   `json:"why"`
	Remedy string   `json:"remedy,omitempty"`
	Log    []string `json:"log,omitempty"`
}

func lineOf(f driver.Finding) doctorLine {
	return doctorLine{Check: f.Check, Level: f.Level.String(), Why: console.Reword(f.Why),
		Remedy: console.Reword(f.Remedy)}
}

func (o *doctorOutput) add(found ...driver.Finding) {
	o.findings = append(o.findings, found...)
	for _, f := range found {
		o.print(lineOf(f))
	}
}

// print does nothing if the output is JSON.
func (o *doctorOutput) print(l doctorLine) {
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
func (o *doctorOutput) finish() error {
	if !o.asJSON {
		return o.err
	}
	lines := make([]doctorLine, len(o.findings))
	for i, f := range o.findings {
		lines[i] = lineOf(f)
	}
	return json.NewEncoder(console.JSONWriter{Writer: o.w}).Encode(struct {
		Store    string        `json:"store"`
		Findings []doctorLine  `json:"findings"`
		Exercise *exerciseJSON `json:"exercise,omitempty"`
	}{o.store, lines, o.exercise})
}

func (o *doctorOutput) worst() (level driver.Level) {
	for _, f := range o.findings {
		level = max(level, f.Level)
	}
	return level
}
