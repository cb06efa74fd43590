package watchdog

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// startInGroup starts a script in a new process group, and returns that and the mark of its environment.
func startInGroup(t *testing.T, script string, env ...string) (int, Mark) {
	c := exec.Command("/bin/sh", "-c", script, script)
	c.Env = env
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Process.Kill()
		c.Wait()
	})

	mark := NewMark(env)
	mark.Session, _ = unix.Getsid(0)
	return c.Process.Pid, mark
}

func TestMarkIsFoundDuringExec(t *testing.T) {
	const execAgain = `i=0; while [ $i -lt 2000 ]; do i=$((i+1)); done; exec /bin/sh -c "$0" "$0"`
	group, mark := startInGroup(t, execAgain, "LARGE="+strings.Repeat("x", 100_000), "PAWL_OWNER="+rand.Text(), "PAWL_TOKEN=1")

	for i := range 2000 {
		if got := mark.Groups(nil); !slices.Equal(got, []int{group}) {
			t.Fatalf("call %d has found the groups %v, want %d", i, got, group)
		}
	}
}

// The ID of a group that has ended can pass to a stranger.
func TestKnownGroupCountsOnlyInTheSession(t *testing.T) {
	group, mark := startInGroup(t, "exec sleep 600", "PAWL_OWNER="+rand.Text(), "PAWL_TOKEN=1")
	mark.Session = group

	if got := mark.Groups([]int{group}); got != nil {
		t.Errorf("found the groups %v", got)
	}
}

// The ID of a session that has ended can pass to a stranger.
func TestSessionIsKeptOnlyWhileItIsOccupied(t *testing.T) {
	c := exec.Command("sleep", "600")
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Wait()
	defer c.Process.Kill()
	sessions := []int{c.Process.Pid}

	for parent, want := range map[int][]int{anyParent: sessions, os.Getpid(): sessions, c.Process.Pid: nil} {
		if got := Occupied(sessions, parent); !slices.Equal(got, want) {
			t.Errorf("with the parent %d: got %v, want %v", parent, got, want)
		}
	}

	c.Process.Kill()
	if err := unix.Waitid(unix.P_PID, c.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	if got := Occupied(sessions, anyParent); got != nil {
		t.Errorf("a zombie keeps the sessions %v", got)
	}
}

func TestChildOfAnyThreadIsFound(t *testing.T) {
	// The kernel lists a child under the thread that has started it. Both threads are locked, so one is not the first.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	check := func(t *testing.T) {
		pid, mark := startInGroup(t, "exec sleep 600")
		if !mark.HasChildOf(os.Getpid()) {
			t.Error("the child is not found")
		}

		syscall.Kill(pid, syscall.SIGKILL)
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err != nil {
			t.Fatal(err)
		}
		if !mark.HasChildOf(os.Getpid()) {
			t.Error("the zombie is not found, whose children may be on their way to this process")
		}
	}

	t.Run("another thread", func(t *testing.T) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		check(t)
	})
	check(t)
}

// A scan allocates the name of each entry of /proc, which has over 50 besides the processes.
func TestSearchForAChildDoesNotReadAllProcesses(t *testing.T) {
	childless, mark := startInGroup(t, "exec sleep 600")

	allocations := testing.AllocsPerRun(5, func() {
		if mark.HasChildOf(childless) {
			t.Error("found a child")
		}
	})
	if allocations > 70 {
		t.Errorf("%v allocations, want at most 70: does the kernel have CONFIG_PROC_CHILDREN?", allocations)
	}
}

func TestEveryProcessIsAPossibleChildIfTheKernelListsNone(t *testing.T) {
	withoutLists := t.TempDir()
	if err := os.MkdirAll(filepath.Join(withoutLists, "task", "7"), 0o700); err != nil {
		t.Fatal(err)
	}

	for name, dir := range map[string]string{"no lists": withoutLists, "no threads": t.TempDir()} {
		if got := possibleChildren(dir); !slices.Contains(got, os.Getpid()) {
			t.Errorf("%s: got %v, want all processes", name, got)
		}
	}
}
