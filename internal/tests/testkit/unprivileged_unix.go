//go:build unix

package testkit

// This file runs a test under the limits of an ordinary process: file permissions and a finite number of descriptors.

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

// unprivilegedVariable is set in the process that Unprivileged starts.
const unprivilegedVariable = "PAWL_TEST_UNPRIVILEGED"

// nobody is the ID of the user and the group that own no files.
const nobody = 65534

// Unprivileged runs f as the body of the top-level test t, in a process of its own. If this process is root's, to whom no
// file permission applies, that one is another user's.
func Unprivileged(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	if os.Getenv(unprivilegedVariable) != "" {
		f(t)
		return
	}

	program := os.Args[0]
	if runtime.GOOS == "linux" {
		program = "/proc/self/exe" // Another user cannot reach the directory in which go test has built it.
	}
	cmd := exec.Command(program, "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout="+(2*Timeout).String())
	cmd.Env = append(os.Environ(), unprivilegedVariable+"=1")
	if os.Geteuid() == 0 {
		cmd.Env = append(cmd.Env, "TMPDIR=/tmp", "GOTMPDIR=", "GOCOVERDIR=") // Those of root may be private.
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}

	output, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(output), "--- PASS: "+t.Name()) {
		t.Errorf("in a process without privileges: %v\n%s", err, output)
	}
}

// Chmod changes the permissions of a file or directory until the test ends.
func Chmod(t testing.TB, path string, mode os.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Chmod(path, info.Mode()) })
}

// WithoutDescriptors calls f while the process cannot open a file or a socket. It is for a test in [Unprivileged], since it
// would disturb any other.
func WithoutDescriptors(t testing.TB, f func()) {
	t.Helper()
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)

	f()
}
