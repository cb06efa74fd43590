package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The test binary is also the program, so that it need not be linked twice.
func TestMain(m *testing.M) {
	if os.Getenv("PAWLVET_TEST_MAIN") != "" {
		main()
	}
	m.Run()
}

// run runs a command in dir, in which os.Args[0] is pawlvet, and returns its output and exit code.
func run(t *testing.T, dir string, command ...string) (string, int) {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PAWLVET_TEST_MAIN=1")
	if filepath.IsAbs(dir) {
		cmd.Env = append(cmd.Env, "GOWORK=off")
	}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func module(t *testing.T, source string) string {
	dir := t.TempDir()
	for name, text := range map[string]string{"go.mod": "module app\n\ngo 1.22\n", "app.go": source} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

const faulty = `package app

func run(c interface{ SetNX(string) bool; Del(string) }) {
	if c.SetNX("job") {
		defer c.Del("job")
	}
}
`

func TestCommandLines(t *testing.T) {
	t.Parallel()
	dir, pawlvet := module(t, faulty), os.Args[0]
	for _, start := range [][]string{{pawlvet}, {"go", "vet", "-vettool=" + pawlvet}} {
		out, code := run(t, dir, append(start, "./...")...)
		if code == 0 || !strings.Contains(out, "app.go:5:9: plain-del: ") {
			t.Errorf("%v: exit code %d\n%s", start, code, out)
		}
		if out, code := run(t, dir, append(start, "-plain-del=false", "./...")...); code != 0 || out != "" {
			t.Errorf("%v with the rule off: exit code %d\n%s", start, code, out)
		}
	}
}

func TestCodeThatDoesNotCompile(t *testing.T) {
	t.Parallel()
	for _, source := range []string{faulty + "}", strings.Replace(faulty, `c.SetNX("job")`, "c.SetNX(missing)", 1)} {
		out, code := run(t, module(t, source), os.Args[0], "./...")
		if code == 0 || !strings.Contains(out, "app.go:") || strings.Contains(out, "panic") {
			t.Errorf("exit code %d\n%s", code, out)
		}
	}
}

// The wrong examples of the traps page that a rule covers are reported, with a link to that trap, and nothing else is.
func TestTrapsPage(t *testing.T) {
	t.Parallel()
	out, _ := run(t, "..", os.Args[0], "-include-tests", "./test/pitfalls")
	var got []string
	for _, m := range regexp.MustCompile(`examples_test.go:\d+:\d+: ([\w-]+): .*#(\d+)-`).FindAllStringSubmatch(out, -1) {
		got = append(got, m[2]+" "+m[1])
	}
	if strings.Contains(out, "handwritten_test.go") {
		t.Errorf("a fix that the page recommends is reported:\n%s", out)
	}
	slices.Sort(got)
	if want := []string{"4 ignored-result", "5 plain-del", "7 no-expiry"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q\n%s", got, want, out)
	}
}
