//go:build unix

package kubeconfig

import (
	"os"
	"testing"

	"github.com/creack/pty"
)

func TestPluginGetsTheTerminalOnlyForItsFirstRun(t *testing.T) {
	keyboard, terminal, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer keyboard.Close()
	defer terminal.Close()
	original := os.Stdin
	defer func() { os.Stdin = original }()
	os.Stdin = terminal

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
