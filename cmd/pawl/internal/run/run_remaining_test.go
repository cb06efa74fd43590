package run

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
)

func TestOnlyProcessesThatAreLeftAreNotedWithinSeconds(t *testing.T) {
	g := &cmdkit.Globals{}
	s := &supervisor{invocation: &invocation{runOptions: &runOptions{}}}
	s.g = g
	if got := s.remainingDelay(false); got > 3*time.Second {
		t.Errorf("a process that is left is noted after %v", got)
	}
	if got, want := s.remainingDelay(true), g.NoticeDelay(); got != want {
		t.Errorf("a joiner is noted after %v, want %v", got, want)
	}
}

func TestFirstProcessesThatAreLeftAreNamed(t *testing.T) {
	var members []process.Member
	for pid, name := range []string{"conmon", "a\nb", "c", "d", "e", "f"} {
		members = append(members, process.Member{PID: 10 + pid, Name: name})
	}
	for n, want := range map[int]string{
		0: `processes are left`,
		1: `1 process is left (10 "conmon")`,
		5: `5 processes are left (10 "conmon", 11 "a\nb", 12 "c", 13 "d", 14 "e")`,
		6: `6 processes are left (10 "conmon", 11 "a\nb", 12 "c", 13 "d", 14 "e", ...)`,
	} {
		if got := describeLeft(members[:n]); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
