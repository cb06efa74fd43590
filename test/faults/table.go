package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
)

// summary is a run in a sentence.
func summary(results []result) string {
	var faults, ops int64
	bad, pairs := 0, 0
	for _, r := range results {
		faults, ops = faults+int64(r.faults), ops+r.ops
		if len(r.Faults) > 1 {
			pairs++
		}
		bad += len(r.unexpected)
	}
	return fmt.Sprintf("%d trials, %d of them with two faults at a time; %d faults in %d operations; "+
		"%d violations that the table does not admit",
		len(results), pairs, faults, ops, bad)
}

// The table of guarantees is between these lines of the page.
const (
	tableBegin = "<!-- written by test/faults: begin -->\n"
	tableEnd   = "<!-- written by test/faults: end -->\n"
)

// writeTable puts what was seen into the page. A run that is not whole leaves the other cells as they are.
func writeTable(path, sum string, whole bool, results []result) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, ok := strings.Cut(string(page), tableBegin)
	old, after, ok2 := strings.Cut(rest, tableEnd)
	if !ok || !ok2 {
		return fmt.Errorf("%s has no place for the table", path)
	}
	var b strings.Builder
	b.WriteString("| what is broken |")
	for _, s := range stores {
		b.WriteString(" " + s.name + " |")
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(stores)) + "\n")
	for _, f := range faults {
		b.WriteString("| " + f.what + " |")
		_, row, _ := strings.Cut(old, "\n| "+f.what+" |")
		for _, s := range stores {
			var was string
			was, row, _ = strings.Cut(row, "|")
			b.WriteString(" " + cmp.Or(cell(s, f, results), strings.TrimSpace(was)) + " |")
		}
		b.WriteByte('\n')
	}
	b.WriteString("\nThe stores:")
	for i, s := range stores {
		fmt.Fprintf(&b, "%s %s: %s", map[bool]string{true: ";"}[i > 0], s.name, s.setup)
	}
	const last = "The last whole run: "
	if _, runs, ok := strings.Cut(old, last); ok && !whole {
		sum = runs + "Repeated since: " + sum
	}
	fmt.Fprintf(&b, ".\n\n%s%s.\n", last, sum)
	return os.WriteFile(path, []byte(before+tableBegin+b.String()+tableEnd+after), 0o644)
}

// cell returns what is promised, and the counts behind it; "": it was not tried.
func cell(s store, f fault, results []result) string {
	promise := s.promised(f)
	var faults, seen, bad int
	var failed bool
	what := "late"
	var ops int64
	for _, r := range results {
		if r.Store == s.name && len(r.Faults) == 1 && r.Faults[0] == f.name {
			faults, seen, bad, ops = faults+r.faults, seen+len(r.expected), bad+len(r.unexpected), ops+r.ops
			failed = failed || r.err != nil
			if slices.ContainsFunc(r.unexpected, func(f finding) bool { return f.grade != late }) {
				what = "broken"
			}
		}
	}
	switch {
	case promise == none:
		return string(none)
	case failed:
		return fmt.Sprintf("%s: **the trial failed**", promise)
	case ops == 0:
		return ""
	case bad > 0:
		return fmt.Sprintf("%s %d×, %s: **%s %d×**", promise, faults, short(ops), what, bad)
	case promise.weak():
		return fmt.Sprintf("**%s** %d×, %s: %d", promise, faults, short(ops), seen)
	case faults == 0:
		return fmt.Sprintf("%s %s", promise, short(ops))
	}
	return fmt.Sprintf("%s %d×, %s", promise, faults, short(ops))
}

// short is a number of operations in a few letters.
func short(n int64) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%.1fk", float64(n)/1000)
}
