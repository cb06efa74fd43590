//go:build unix

package kubeconfig

import (
	"os"
	"testing"

	"github.com/creack/pty"
	"golang.org/x/term"
)

// useTerminal makes standard input a new terminal, and returns its other end.
func useTerminal(t *testing.T) *os.File {
	keyboard, terminal, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	original := os.Stdin
	os.Stdin = terminal
	t.Cleanup(func() {
		os.Stdin = original
		terminal.Close()
		keyboard.Close()
	})
	return keyboard
}

func TestPluginGetsTheTerminalOnlyForItsFirstRun(t *testing.T) {
	keyboard := useTerminal(t)
	f := newFixture(t)
	f.write("plugin", `#!/bin/sh
token=cached
case $KUBERNETES_EXEC_INFO in *'"interactive":true'*) read token;; *) test -t 0 && exit 1; esac
echo "{\"status\":{\"token\":\"$token\",\"expirationTimestamp\":\"2001-01-01T00:00:00Z\"}}"`)
	for mode, first := range map[string]string{"Always": "typed", "IfAvailable": "typed", "Never": "cached"} {
		client := f.mustClient(`{exec: {command: ./plugin, interactiveMode: ` + mode + `}}`)
		if first == "typed" {
			keyboard.WriteString("typed\n")
		}
		f.wantToken(client, first)
		f.wantToken(client, "cached")
	}
}

func TestPluginGetsNoReservedTerminal(t *testing.T) {
	useTerminal(t)
	ReserveTerminal()
	defer terminalReserved.Store(false)
	f := newFixture(t)
	f.write("plugin", "#!/bin/sh\ntest -t 0 || echo '{\"status\":{\"token\":\"cached\"}}'")
	f.wantToken(f.mustClient(`{exec: {command: ./plugin, interactiveMode: Always}}`), "cached")
}

func TestPluginThatDiesLeavesTheTerminalAsItWas(t *testing.T) {
	useTerminal(t)
	state := func() term.State {
		s, err := term.GetState(int(os.Stdin.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		return *s
	}
	before := state()
	f := newFixture(t)
	f.write("plugin", "#!/bin/sh\nstty -echo; kill -9 $$")
	if _, err := f.post(f.mustClient(`{exec: {command: ./plugin}}`)); err == nil || state() != before {
		t.Errorf("got %v; the terminal was %v, and is %v", err, before, state())
	}
}

// Setting them would stop a pawl in the background, and undo what a pager in the same pipeline has set.
func TestPluginThatSucceedsLeavesTheTerminalsSettingsAlone(t *testing.T) {
	useTerminal(t)
	before, _ := term.GetState(int(os.Stdin.Fd()))
	f := newFixture(t)
	f.write("plugin", "#!/bin/sh\nstty -echo; echo '{\"status\":{\"token\":\"new\"}}'")
	f.wantToken(f.mustClient(`{exec: {command: ./plugin}}`), "new")
	if after, err := term.GetState(int(os.Stdin.Fd())); err != nil || *after == *before {
		t.Errorf("the settings were restored (%v)", err)
	}
}
