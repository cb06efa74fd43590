package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// summary describes a run in one sentence.
func summary(results []result) string {
	var injected, ops int64
	violations, pairs, failed := 0, 0, 0
	for _, r := range results {
		injected, ops, violations = injected+int64(r.injected), ops+r.ops, violations+len(r.unexpected)
		if len(r.Faults) > 1 {
			pairs++
		}
		if r.err != nil {
			failed++
		}
	}
	text := fmt.Sprintf("%d trials (%d with two kinds of fault at once), %d injected faults and %d operations",
		len(results), pairs, injected, ops)
	if violations > 0 {
		text += fmt.Sprintf("; unexpected violations: %d", violations)
	}
	if failed > 0 {
		text += fmt.Sprintf("; %d trials did not finish", failed)
	}
	return text
}

// What a run writes is between these lines of a page.
const (
	tableBegin = "<!-- written by test/faults: begin -->\n"
	tableEnd   = "<!-- written by test/faults: end -->\n"
)

// writeTable replaces the table in the page at path, and the results on leases and progress in ../internals/torture.md
// from that page. Both then show this run and nothing of an earlier one.
func writeTable(path, commit string, results []result) error {
	if err := replaceSection(path, formatTable(commit, results)); err != nil {
		return err
	}
	torture := filepath.Join(filepath.Dir(path), "..", "internals", "torture.md")
	return replaceSection(torture, formatInconclusive(results)+formatEvidence(results))
}

// currentCommit names the code that the run tests. Changes to pages do not count.
func currentCommit() (string, error) {
	hash, err := exec.Command("git", "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return "", fmt.Errorf("the table names its commit, so run this in a clone: git rev-parse: %w", err)
	}
	changes, err := exec.Command("git", "status", "--porcelain", "--", ":/", ":(top,exclude)*.md").Output()
	if err != nil {
		return "", fmt.Errorf("git status: %w", err)
	}
	if len(changes) > 0 {
		return strings.TrimSpace(string(hash)) + " with uncommitted changes", nil
	}
	return strings.TrimSpace(string(hash)), nil
}

// replaceSection puts text between tableBegin and tableEnd in the page at path.
func replaceSection(path, text string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, hasBegin := strings.Cut(string(page), tableBegin)
	_, after, hasEnd := strings.Cut(rest, tableEnd)
	if !hasBegin || !hasEnd {
		return fmt.Errorf("%s lacks the lines %q and %q", path, tableBegin, tableEnd)
	}
	return os.WriteFile(path, []byte(before+tableBegin+text+tableEnd+after), 0o644)
}

func formatTable(commit string, results []result) string {
	var w strings.Builder
	w.WriteString("Each column holds for this set-up. [Beyond the table](#beyond-the-table) says what changes with others.\n\n")
	w.WriteString("| column | servers |\n|---|---|\n")
	for _, b := range backends {
		w.WriteString("| " + b.name + " | " + b.setup + " |\n")
	}
	w.WriteString("\n| fault |")
	for _, b := range backends {
		w.WriteString(" " + b.name + " |")
	}
	w.WriteString("\n|---|" + strings.Repeat("---|", len(backends)) + "\n")
	for _, f := range faults {
		w.WriteString("| " + f.description + " |")
		for _, b := range backends {
			w.WriteString(" " + cell(b, f, results) + " |")
		}
		w.WriteByte('\n')
	}
	if strings.Contains(w.String(), "†") {
		w.WriteString("\n† The violation is possible, but the run did not produce it.\n")
	}
	fmt.Fprintf(&w, "\nThe rows for failovers and shards add the servers that they need. Redis trials mix rueidis and go-redis\n"+
		"clients, and on Sentinel and in a cluster with replicas half of them set `Replicas: 1`. PostgreSQL trials mix database/sql and pgxpool.\n"+
		"\nThe table comes from one run of `make torture` on commit %s: %s.\n", commit, summary(results))
	w.WriteString("That run also checks leases and progress.\n")
	return w.String()
}

// formatInconclusive counts the trials that a slow machine or a saturated backend made inconclusive.
func formatInconclusive(results []result) string {
	inconclusive, saturated := 0, 0
	for _, r := range results {
		if !r.inconclusive {
			continue
		}
		inconclusive++
		if r.saturates() {
			saturated++
		}
	}

	return fmt.Sprintf("In the run that wrote the table, on %s/%s with %d processors, %d of %d trials were inconclusive.\n"+
		"Of those, %d had the full load on Kubernetes or S3.\n",
		runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), inconclusive, len(results), saturated)
}

// formatEvidence says what the conclusive trials show about progress and the survival of leases.
func formatEvidence(results []result) string {
	var w strings.Builder
	w.WriteString("\nThe run supports no claim about leases or progress for the backends that a row omits.\n\n" +
		"| fault | result | on |\n|---|---|---|\n")

	addRow := func(f fault, claim string, checked func(*result) bool) {
		supports := func(r *result) bool { return r != nil && !r.inconclusive && checked(r) }
		var shown []string
		for _, b := range backends {
			full, light := resultsOf(b, f, results)
			switch {
			case hasFailed(full) || hasFailed(light):
			case supports(full):
				shown = append(shown, b.name)
			case supports(light):
				shown = append(shown, b.name+" (light)")
			}
		}
		fmt.Fprintf(&w, "| %s | %s | %s |\n", f.description, claim, cmp.Or(strings.Join(shown, ", "), "no backend"))
	}

	for _, f := range faults {
		if f.lossless {
			addRow(f, "leases survive", func(*result) bool { return true })
		}
		if f.name == overloaded {
			addRow(f, "callers are served", func(r *result) bool { return r.service != nil })
		}
	}
	return w.String()
}

// resultsOf returns the results of the trials of this single fault. A trial that was not run has nil.
func resultsOf(b backend, f fault, results []result) (full, light *result) {
	for i, r := range results {
		switch {
		case r.Backend != b.name || !slices.Equal(r.Faults, []string{f.name}):
		case r.Light:
			light = cmp.Or(light, &results[i])
		default:
			full = cmp.Or(full, &results[i])
		}
	}
	return full, light
}

func hasFailed(r *result) bool { return r != nil && !r.passed() }

// cell returns the guarantee, and says so if the trial of this single fault did not confirm it. A guarantee is
// about exclusion and token order, which an inconclusive trial checks as strictly as any other.
func cell(b backend, f fault, results []result) string {
	g := b.guaranteeFor(f)
	r, light := resultsOf(b, f, results)
	if hasFailed(light) && !hasFailed(r) { // A light trial can refute a guarantee, but only the full load confirms it.
		r = light
	}

	switch {
	case g == none:
		return string(none)
	case r == nil:
		return "not run"
	case r.err != nil:
		return fmt.Sprintf("%s: **trial failed**", g)
	case len(r.unexpected) > 0:
		return fmt.Sprintf("%s: **violated**", g)
	case g.weak() && len(r.expected) == 0:
		return fmt.Sprintf("**%s**†", g)
	case g.weak():
		return fmt.Sprintf("**%s**", g)
	}
	return string(g)
}
