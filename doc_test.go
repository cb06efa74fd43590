package pawl_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// A module that requires the root module must not inherit version floors of backends that it does not use, nor of our
// test libraries.
func TestRootRequiresOnlyText(t *testing.T) {
	goMod, err := os.ReadFile("go.mod")
	if err != nil {
		t.Fatal(err)
	}
	others := regexp.MustCompile(`(?m)^require golang.org/x/text \S+$`).ReplaceAllString(string(goMod), "")
	if strings.Contains(others, "require") || strings.Contains(others, "replace") {
		t.Errorf("go.mod of the root module must require only golang.org/x/text:\n%s", goMod)
	}
}

func TestPackageImportsOnlyTheStandardLibrary(t *testing.T) {
	const otherModules = "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", otherModules, ".").Output()
	if modules := strings.Fields(string(out)); err != nil || len(modules) > 0 {
		t.Errorf("package pawl needs the modules %q (%v)", modules, err)
	}
}
