package compat

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// TestCommand checks that scripts written for the pawl command of the latest release keep working.
func TestCommand(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		run  func(t *testing.T, old, now shell)
	}{
		{"flags", flagsRemain},
		{"schemes", schemesRemain},
		{"exit-codes", exitCodesRemain},
		{"cron-zone", lineUnderCronTZRuns},
		{"blocked-tick", blockedTickKeepsItsExitCode},
		{"environment", environmentRemains},
		{"json", jsonKeysRemain},
		{"json-tags", jsonTagsRemain},
		{"routes", routesRemain},
		{"default-backend", defaultBackendIsShared},
		{"default-backend-nested", nestedRunJoinsByDefault},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			url := redistest.Start(t).URL
			c.run(t, newShell(t, latest.tree(t), url), newShell(t, workingTree(t), url))
		})
	}
}

// complete returns the words that the shell completion offers for the last argument.
func (s shell) complete(args ...string) (words []string) {
	for line := range strings.Lines(s.run(append([]string{"__complete"}, args...)...).stdout) {
		if !strings.HasPrefix(line, ":") {
			words = append(words, strings.Fields(line)[0])
		}
	}
	return words
}

// has reports whether the version knows a command.
func (s shell) has(command string) bool { return s.run(command, "--help").code == 0 }

// Completion does not offer these.
var (
	hiddenCommands = []string{"list"}
	hiddenFlags    = map[string][]string{"run": {"--timeout", "--nb", "--nonblocking", "--write", "-e", "--no-fork", "-F",
		"--close", "-o", "--unlock", "-u"}}
)

// flagsRemain tries each command and flag of the release, so a flag that is hidden today still counts.
func flagsRemain(t *testing.T, old, now shell) {
	// With --help nothing runs. A flag that takes a value lacks it, because it is the last argument.
	parse := func(s shell, command []string, flag string) string {
		switch r := s.run(append(slices.Clone(command), "--help", flag)...); {
		case r.code == 0:
			return "a switch"
		case strings.Contains(r.stderr, "needs an argument"):
			return "a flag with a value"
		}
		return "unknown"
	}
	commands := old.complete("")
	if !slices.Contains(commands, "run") {
		t.Fatalf("the commands of the release were not found: %q", commands)
	}
	for _, name := range slices.Concat([]string{""}, commands, hiddenCommands) {
		command := strings.Fields(name)
		if name != "" && !now.has(name) {
			t.Errorf("pawl %s is lost", name)
			continue
		}
		for _, flag := range slices.Concat(old.complete(append(command, "-")...), hiddenFlags[name]) {
			if was, is := parse(old, command, flag), parse(now, command, flag); was != "unknown" && is != was {
				t.Errorf("pawl %s %s was %s and is %s", name, flag, was, is)
			}
		}
	}
	for _, flag := range [][]string{{"bench", "--case", ""}, {"seckill", "--strategy", ""}, {"schema", "--dialect", ""}} {
		remain(t, "the value of "+flag[1], old.complete(flag...), now.complete(flag...))
	}
}

// remain fails the test for each word of was that is does not have.
func remain(t *testing.T, what string, was, is []string) {
	t.Helper()
	for _, word := range was {
		if !slices.Contains(is, word) {
			t.Errorf("%s %s is lost", what, word)
		}
	}
}

// schemesRemain opens each scheme of the release at reserved addresses where nothing listens. A known scheme fails to
// connect, while an unknown one is a usage error.
func schemesRemain(t *testing.T, old, now shell) {
	_, list, ok := strings.Cut(old.run("version").stdout, "stores: ")
	if !ok {
		t.Fatal("the release does not list its schemes")
	}
	addrs, err := testkit.FreeAddrs(3)
	must(t, err)
	for scheme := range strings.FieldsSeq(list) {
		url := scheme + "://" + addrs[0]
		switch {
		case scheme == "mem":
			url = "mem:"
		case scheme == "file", scheme == "sqlite", strings.HasSuffix(scheme, "unix"):
			url = scheme + "://" + old.home + "/" + scheme
		case scheme == "s3":
			url = "s3://key:secret@bucket?endpoint=http://" + addrs[0]
		case scheme == "kubernetes":
			url = "kubernetes://?kubeconfig=" + kubeconfig(t, "server: 'https://"+addrs[0]+"'", "token")
		case scheme == "redlock":
			url = scheme + "://" + strings.Join(addrs, ",")
		case strings.HasSuffix(scheme, "sentinel"):
			url += "/primary"
		case strings.HasPrefix(scheme, "postgres"), scheme == "mysql", scheme == "mariadb":
			url = scheme + "://user@" + addrs[0] + "/database"
		}
		if r := now.run("ls", "--store-timeout", "100ms", "--backend", url); r.code != 0 && r.code != 69 {
			t.Errorf("the scheme %s is lost: exit code %d: %s", scheme, r.code, r.stderr)
		}
	}
}

func exitCodesRemain(t *testing.T, old, now shell) {
	closed, err := testkit.FreeAddr()
	must(t, err)
	protected := redistest.Start(t)
	protected.Do("ACL", "SETUSER", "app", "on", ">right")
	for _, s := range []shell{old, now} {
		s.hold("held-" + s.label)
		for _, c := range []struct {
			code int
			args string
		}{
			{0, "run FREE true"},
			{1, "run FREE false"},
			{7, "run -c exit\t7 FREE"},
			{137, "run -c kill\t-9\t$$ FREE"},
			{127, "run FREE ./missing"},
			{126, "run FREE /dev/null"},
			{1, "run -n HELD true"},
			{1, "run -w 0.1 HELD true"},
			{0, "run -n -q HELD false"},
			{9, "run -n -E 9 HELD true"},
			{64, "run -n --permits 2 HELD true"},
			{75, "run --max-hold 200ms FREE sleep 60"},
			{8, "run --max-hold 200ms --lost-exit-code 8 FREE sleep 60"},
			{64, "run"},
			{64, "run --no-such-flag FREE true"},
			{64, "ls --backend unknown://" + closed},
			{69, "ls --backend redis://" + closed},
			{77, "ls --backend redis://app:wrong@" + protected.Addr},
			{0, "ls"},
			{0, "inspect HELD"},
			{1, "inspect FREE"},
			{0, "top --once"},
			{1, "unlock --token 1 HELD"},
			{1, "unlock FREE"},
			{1, "resize FREE 2"},
			{64, "resize FREE many"},
			{1, "doctor --strict"}, // the server has no persistence
			{0, "raise FREE 5"},
			{64, "raise FREE none"},
			{0, "migrate --prefix unused:"},
			{0, "schema --dialect postgres"},
			{64, "schema --dialect unknown"},
			{73, "serve --listen " + protected.Addr},
			{0, "version"},
		} {
			args := strings.Split(strings.NewReplacer("FREE", newName(), "HELD", "held-"+s.label).Replace(c.args), " ")
			if r := s.run(args...); r.code != c.code {
				t.Errorf("%s pawl %s: exit code %d, want %d: %s", s.label, c.args, r.code, c.code, r.stderr)
			}
		}
	}
}

func environmentRemains(t *testing.T, old, now shell) {
	variables := func(s shell) []string {
		return regexp.MustCompile(`(?m)^PAWL_\w+`).FindAllString(s.run("run", newName(), "env").stdout, -1)
	}
	was := variables(old)
	if len(was) < 2 {
		t.Fatalf("the variables of the release were not found: %q", was)
	}
	remain(t, "the variable", was, variables(now))
}

func defaultBackendIsShared(t *testing.T, old, _ shell) {
	eachDirection(t, old.tree, func(t *testing.T, first, second *tree) {
		home := t.TempDir()
		runExcludes(shell{first, t, home, ""}, shell{second, t, home, ""}, "job")
	})
}

func nestedRunJoinsByDefault(t *testing.T, old, _ shell) {
	eachDirection(t, old.tree, func(t *testing.T, outer, inner *tree) { runJoins(newShell(t, outer, ""), inner, "job") })
}
