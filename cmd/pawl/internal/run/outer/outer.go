// Package outer tells which calls of pawl run around this process still live, and on which kinds of backends. The
// environment alone does not, since a daemon keeps it.
package outer

import (
	"os"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
)

// Variable lists the runs around a command, the innermost first, separated by spaces. A run sets it only if the
// default backend would exclude fewer processes than its own.
const Variable = "PAWL_OUTER_BACKEND"

// Run is an entry of that list: the kind of the run's backend, a comma, and the process.Identity of the run.
type Run string

// Kind returns the kind of the run's backend, such as "redis".
func (r Run) Kind() string {
	kind, _, _ := strings.Cut(string(r), ",")
	return kind
}

func (r Run) hasEnded() bool {
	_, identity, _ := strings.Cut(string(r), ",")
	return process.HasEnded(identity)
}

func all() (runs []Run) {
	for entry := range strings.FieldsSeq(os.Getenv(Variable)) {
		runs = append(runs, Run(entry))
	}
	return runs
}

// Living returns the outer runs, except those that are known to have ended.
func Living() []Run { return slices.DeleteFunc(all(), Run.hasEnded) }

// HasInnermostEnded reports whether the run that PAWL_LOCK describes is known to have ended.
func HasInnermostEnded() bool {
	runs := all()
	return len(runs) > 0 && runs[0].hasEnded()
}

// Value returns the list for the command of this process, which locks in a backend of the given kind.
func Value(kind string) string {
	entries := []string{kind + "," + process.Identity()}
	for _, run := range Living() {
		entries = append(entries, string(run))
	}
	return strings.Join(entries, " ")
}

// RunVariables are the variables that a run sets for its command, and never passes on.
var RunVariables = []string{"PAWL_HELD", "PAWL_LOCK", "PAWL_TOKEN", "PAWL_FENCE", "PAWL_OWNER", "PAWL_TTL_MS", "PAWL_MODE",
	"PAWL_BACKEND_KIND", "PAWL_LOST_FD", Variable}
