//go:build linux

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// likeSecrets are names in which a password could be suspected.
var likeSecrets = []string{"docker://nginx:1.25@sha256:ab", "oci://a:b&c@d", "reset-password=42", "cache:user:7@redis:6379"}

// proposal runs a command that must fail with code, and returns the command that it proposes after the given text.
func (s *sandbox) proposal(code int, after string, args ...string) string {
	s.t.Helper()
	p := s.start(args...)
	p.wantCode(code)
	_, command, found := strings.Cut(p.err.String(), after)
	if !found {
		s.t.Fatalf("%q proposes no command: %s", args, p.err.String())
	}
	return command
}

func (s *sandbox) shell(command string) *proc {
	return s.startCommand(exec.Command("sh", "-c", command))
}

// wantName checks the name in a JSON object, or in the only one of an array.
func wantName(t *testing.T, text, name string) {
	t.Helper()
	var got struct{ Name string }
	if err := json.Unmarshal([]byte(strings.Trim(text, "[]\n")), &got); err != nil || got.Name != name {
		t.Errorf("%q is printed as %s (%v)", name, text, err)
	}
}

func TestUnusualNameIsPrintedAndReleased(t *testing.T) {
	t.Parallel()
	for _, name := range append([]string{"no\u00a0break", "👩\u200d💻"}, likeSecrets...) {
		s := onFiles(t)
		s.expect(0, "", "acquire", "--ttl=1h", name)
		wantName(t, s.expect(0, "", "ls", "--json"), name)
		wantName(t, s.expect(0, "", "inspect", "--json", name), name)
		for _, args := range [][]string{{"ls"}, {"ls", name[:len(name)-1]}, {"top", "--once"}} {
			if out := s.expect(0, "", args...); strings.Contains(out, "***") {
				t.Errorf("%q masks the name: %s", args, out)
			}
		}

		s.shell(s.proposal(64, "run:\n", "unlock", name)).wantCode(0)
		s.expect(1, "", "inspect", name)
	}
}

func TestUnusualNameOfAJobIsPrintedAndRerun(t *testing.T) {
	t.Parallel()
	for _, name := range likeSecrets {
		s := onURL(t, "file://"+t.TempDir())
		run := []string{"run", "--schedule=@yearly", name, "--", "false"}
		s.expect(1, "", run...)
		wantName(t, s.expect(0, "", "jobs", "--json"), name)
		s.shell(s.proposal(65, "repeat this call: ", run...)).wantCode(0)
		s.expect(1, "", run...)
	}
}

func TestStatusHasTheNameAsItIs(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	for _, code := range []int{0, 1} { // free, and then held
		s.shell("pawl run -n --status-fd 3 reset-password=42 -- true 3>status").wantCode(code)
		status, _ := os.ReadFile(s.path("status"))
		wantName(t, string(status), "reset-password=42")
		s.expect(code, "", "acquire", "-n", "--ttl=1h", "reset-password=42")
	}
}

func TestURLInPlaceOfANameStaysSecret(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"redis://:hunter2@127.0.0.1:1", "migrate:postgres://app:hunter2@127.0.0.1:1/shop", "https://bob:hunter2@127.0.0.1:1/x",
	} {
		s := onURL(t, "file://"+t.TempDir())
		for _, args := range [][]string{{"acquire", "--ttl=1h", name}, {"ls"}, {"inspect", "--json", name}, {"unlock", name}} {
			p := s.start(args...)
			p.code()
			if out := p.out.String() + p.err.String(); strings.Contains(out, "hunter2") {
				t.Errorf("%q prints the password: %s", args, out)
			}
		}

		command := s.proposal(64, "run:\n", "unlock", name)
		unset := s.shell(command)
		unset.code()
		unset.wantErr("LOCK_NAME")
		s.shell("LOCK_NAME=" + name + "\n" + command).wantCode(0)
		s.expect(1, "", "inspect", name)
	}
}
