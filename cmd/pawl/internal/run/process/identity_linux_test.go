package process

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestProcessHasEndedOnlyIfThatIsKnown(t *testing.T) {
	child := exec.Command("sleep", "600")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Process.Kill()
	pid := child.Process.Pid
	start := statusOf(pid).start
	identity := fmt.Sprintf("%s/%d/%s", scope(), pid, start)
	withoutStart := fmt.Sprintf("%s/%d/", scope(), pid)
	for _, living := range []string{Identity(), identity, withoutStart} {
		if HasEnded(living) {
			t.Errorf("VIOLATION: %s has ended", living)
		}
	}
	if start == statusOf(1).start {
		t.Errorf("%q is the start of two processes", start)
	}
	if reused := fmt.Sprintf("%s/%d/1%s", scope(), os.Getpid(), start); !HasEnded(reused) {
		t.Errorf("%s lives, although a later process has its ID", reused)
	}

	child.Process.Kill()
	testkit.Eventually(t, "the zombie has ended", func() bool { return HasEnded(identity) })
	child.Wait()
	if !HasEnded(identity) || !HasEnded(withoutStart) {
		t.Errorf("%s lives after it was reaped", identity)
	}

	elsewhere := fmt.Sprintf("elsewhere/%d/%s", pid, start)
	for _, unknown := range []string{"", scope(), elsewhere, scope() + "/x/1", fmt.Sprintf("%s/-%d/1", scope(), pid)} {
		if HasEnded(unknown) {
			t.Errorf("VIOLATION: %q has ended", unknown)
		}
	}
}
