package cmdkit

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/outer"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// This file refuses a backend if the environment shows that another one was meant. Processes that lock in different
// backends all run, and all exit with 0.

// CheckDefault refuses t if it is the default backend, and there is a sign of another one.
func (g *Globals) CheckDefault(t Target) error {
	if !t.IsDefault() {
		return nil
	}
	if sign := g.signOfAnotherBackend(); sign != "" {
		return t.RefusedAsDefault(sign)
	}
	return nil
}

// RefusedAsDefault returns the error for a use of t, the default backend, that is probably a mistake.
func (t Target) RefusedAsDefault(sign string) error {
	return &exit.Failure{Code: exit.Usage,
		Text: "no backend is named, and " + sign + ". The default backend would not exclude other machines",
		Hint: "To share the locks, put a URL into --backend or PAWL_BACKEND. " +
			"To lock on this machine only, pass --backend " + watch.Quote(backend.Public(t.URL))}
}

// signOfAnotherBackend says why the default backend is probably a mistake, or returns "".
func (g *Globals) signOfAnotherBackend() string {
	_, isEmpty := os.LookupEnv(backend.URLVariable)
	misspelled := misspelledBackendVariable()
	password := backend.PasswordSource(g.passwordFile)
	around := outer.Living()
	switch {
	case isEmpty:
		return "PAWL_BACKEND is empty (is a secret missing?)"
	case misspelled != "":
		return fmt.Sprintf("%+.60q is set, which pawl does not read", misspelled)
	case password != "":
		return password + " is set"
	case len(around) > 0:
		return fmt.Sprintf("this is inside a pawl run on %.20s, whose --backend is not inherited", around[0].Kind())
	}
	return signOfAPlatform()
}

// IsWiderThanDefault reports whether t may exclude processes that the default backend does not.
func (t Target) IsWiderThanDefault() bool {
	if t.IsDefault() || t.Kind == "mem" {
		return false
	}
	local, err := backend.Local()
	return err != nil || backend.Identity(local.Text, "") != backend.Identity(t.URL, "")
}

// misspelledBackendVariable returns the name of a variable that is probably meant as PAWL_BACKEND, or "". That is a
// name with a typo, or one that contains PAWL and has a backend as its value.
func misspelledBackendVariable() string {
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if value == "" || slices.Contains(outer.RunVariables, name) || name == backend.PasswordVariable {
			continue
		}
		letters := strings.ToUpper(strings.Join(strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) }), ""))
		if console.IsTypo(letters, "PAWLBACKEND") || strings.Contains(letters, "PAWL") && backend.Kind(value) != "" {
			return name
		}
	}
	return ""
}

// ByteOrderMark precedes the name of the first variable of an env file that was saved with one.
const ByteOrderMark = "\ufeff"

// markedPattern matches a variable that pawl or a client library would read, but for a byte-order mark.
var markedPattern = regexp.MustCompile(`^` + ByteOrderMark + `(PAWL_\w+|PG[A-Z]+|AWS_\w+|KUBECONFIG|TZ)=`)

// markedVariables returns the names of the variables that begin an env file which was saved with a byte-order mark. They
// are not used, because processes that ignore them would lock elsewhere.
func markedVariables() (names []string) {
	for _, variable := range os.Environ() {
		if m := markedPattern.FindStringSubmatch(variable); m != nil {
			names = append(names, m[1])
		}
	}
	return names
}

func (g *Globals) warnMarkedVariables() {
	for _, name := range markedVariables() {
		g.Log.Alert(name + " is ignored, because a byte-order mark precedes its name: " +
			"save the file that sets it as UTF-8 without one")
	}
}

// checkMarkedVariables refuses u if a variable that is ignored for its mark would select its server.
func checkMarkedVariables(u backend.URL, source string) error {
	for _, name := range markedVariables() {
		if os.Getenv(name) == "" && backend.DependsOn(u.Text, name) {
			return exit.Usagef("%s: without %s, this may be another server than that of other machines. Remove the byte-order "+
				"mark or, to keep the default of %[2]s, the variable", source, name)
		}
	}
	return nil
}
