package cmdkit

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/kubeconfig"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
)

// CheckName checks the name of a lock. It never alters it, since that would select another lock.
func (g *Globals) CheckName(name string) error {
	if name == "" {
		return exit.Usagef("the lock's NAME is empty (is a variable unset?)")
	}
	return g.CheckKey("NAME", name)
}

// CheckNameToAcquire is CheckName for a command that would work beside the holder of the name that was meant. afterDash
// says that -- precedes the name.
func (g *Globals) CheckNameToAcquire(name string, afterDash bool) error {
	if strings.HasSuffix(name, "\r") && !afterDash {
		return exit.Usagef("NAME %.100q ends with a carriage return, so it is another lock than the name without one: save the "+
			"file that has it with LF line endings. To keep this name, put -- before it", name)
	}
	return g.CheckName(name)
}

// CheckKey refuses a name or a prefix that is too long or is meant as the backend, and warns of stray characters.
func (g *Globals) CheckKey(what, key string) error {
	switch {
	case len(key) > driver.MaxName:
		return exit.Usagef("%s has %d bytes; the limit is %d", what, len(key), driver.MaxName)
	case backend.IsURL(key) && g.backend == "" && os.Getenv(backend.URLVariable) == "":
		return exit.Usagef("%s is the URL of a backend (%s): pass it with --backend or PAWL_BACKEND. "+
			"If it really is a name, choose a backend explicitly", what, backend.Redact(key))
	case backend.IsURL(key):
		g.Log.Warn("%s looks like the URL of a backend (%s), but does not choose one: --backend does", what,
			backend.Redact(key))
	case strings.TrimSpace(key) != key:
		g.Log.Warn("%s %q begins or ends with whitespace, which is part of it: it differs from %q", what, key,
			strings.TrimSpace(key))
	case len(key) > 1 && key[0] == key[len(key)-1] && strings.ContainsRune(`"'`, rune(key[0])):
		g.Log.Warn("%s %s includes its quotes: it differs from the one without them", what, key)
	}
	return nil
}

// AllowName lets a name that the backend has, or that of its job, be printed as it is, unless it has a login.
func (g *Globals) AllowName(name string) {
	if entry := jobname.Parse(name); entry.Kind.IsEntry() {
		name = entry.Job
	}
	if !hasLogin(name) {
		g.Log.Out.Redactor.Allow(name)
	}
}

// hasLogin reports whether name is or contains the URL of a backend or a web server, and a password.
func hasLogin(name string) bool {
	hasScheme := func(scheme string) bool { return strings.Contains(strings.ToLower(name), scheme+"://") }
	hasURL := backend.Kind(name) != "" ||
		strings.Contains(name, "://") && slices.ContainsFunc(append(backend.Schemes(), "http", "https"), hasScheme)
	return hasURL && console.NewRedactor(name).Redact(name) != name
}

// CompleteName completes the first operand with the names of held locks.
func (g *Globals) CompleteName(_ *cobra.Command, args []string, begun string) (found []cobra.Completion,
	_ cobra.ShellCompDirective) {
	const noFiles = cobra.ShellCompDirectiveNoFileComp
	t, err := g.Target()
	if err != nil || len(args) > 0 {
		return nil, noFiles
	}
	kubeconfig.ForbidRefresh()
	ctx, stop := context.WithTimeout(context.Background(), time.Second) // the user is waiting at the prompt
	defer stop()
	locks := pawl.New(g.NewReader(t))
	defer CloseSoon(locks)
	for i, err := range locks.List(ctx, begun) {
		if err != nil {
			break
		}
		if !strings.ContainsFunc(i.Name, func(r rune) bool { return !unicode.IsPrint(r) }) {
			found = append(found, cobra.CompletionWithDesc(i.Name, DescribeHolder(i.Holders[0])))
		}
	}
	return found, noFiles
}
