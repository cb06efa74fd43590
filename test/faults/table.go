package main

import (
	"fmt"
	"os"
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

// The table of guarantees is between these lines of its page.
const (
	tableBegin = "<!-- written by test/faults: begin -->\n"
	tableEnd   = "<!-- written by test/faults: end -->\n"
)

// writeTable replaces the table in the page at path. The new table shows this run and nothing of an earlier one.
func writeTable(path string, results []result) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, hasBegin := strings.Cut(string(page), tableBegin)
	_, after, hasEnd := strings.Cut(rest, tableEnd)
	if !hasBegin || !hasEnd {
		return fmt.Errorf("%s lacks the lines %q and %q", path, tableBegin, tableEnd)
	}
	return os.WriteFile(path, []byte(before+tableBegin+formatTable(results)+tableEnd+after), 0o644)
}

func formatTable(results []result) string {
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
	fmt.Fprintf(&w, "\nThe rows for planned failovers and shards add the servers that they need.\n"+
		"Redis trials mix rueidis and go-redis clients, and PostgreSQL trials mix database/sql and pgxpool.\n"+
		"\nThe table comes from one run of `make torture`: %s.\n", summary(results))
	slow := slices.DeleteFunc(slices.Clone(results), func(r result) bool { return !r.starved })
	if len(slow) > 0 {
		fmt.Fprintf(&w, "In %d trials the machine was [slow](internals/torture.md#a-trial). Those test exclusion and "+
			"token order, but say little about progress or the survival of leases.\n", len(slow))
	}
	return w.String()
}

// cell returns the guarantee, and says so if the trial of this single fault did not confirm it.
func cell(b backend, f fault, results []result) string {
	g := b.guaranteeFor(f)
	i := slices.IndexFunc(results, func(r result) bool {
		return r.Backend == b.name && slices.Equal(r.Faults, []string{f.name})
	})
	switch {
	case g == none:
		return string(none)
	case i < 0:
		return "not run"
	case results[i].err != nil:
		return fmt.Sprintf("%s: **trial failed**", g)
	case len(results[i].unexpected) > 0:
		return fmt.Sprintf("%s: **violated**", g)
	case g.weak() && len(results[i].expected) == 0:
		return fmt.Sprintf("**%s**†", g)
	case g.weak():
		return fmt.Sprintf("**%s**", g)
	}
	return string(g)
}
