package cli

import (
	"os"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
)

// This file tells which runs around this process still live. The environment alone does not, since a daemon keeps it.

// outerBackendVariable lists the runs around a command, the innermost first, separated by spaces. A run sets it only if the
// default backend would exclude fewer processes than its own.
const outerBackendVariable = "PAWL_OUTER_BACKEND"

// outerRun is an entry of that list: the kind of the run's backend, a comma, and the process.Identity of the run.
type outerRun string

func (r outerRun) kind() string {
	kind, _, _ := strings.Cut(string(r), ",")
	return kind
}

func (r outerRun) hasEnded() bool {
	_, identity, _ := strings.Cut(string(r), ",")
	return process.HasEnded(identity)
}

func outerRuns() (runs []outerRun) {
	for entry := range strings.FieldsSeq(os.Getenv(outerBackendVariable)) {
		runs = append(runs, outerRun(entry))
	}
	return runs
}

// livingOuterRuns returns the outer runs, except those that are known to have ended.
func livingOuterRuns() []outerRun { return slices.DeleteFunc(outerRuns(), outerRun.hasEnded) }

// hasInnermostRunEnded reports whether the run that PAWL_LOCK describes is known to have ended.
func hasInnermostRunEnded() bool {
	runs := outerRuns()
	return len(runs) > 0 && runs[0].hasEnded()
}

// outerBackendValue returns the list for the command of this process, which locks in a backend of the given kind.
func outerBackendValue(kind string) string {
	entries := []string{kind + "," + process.Identity()}
	for _, run := range livingOuterRuns() {
		entries = append(entries, string(run))
	}
	return strings.Join(entries, " ")
}
