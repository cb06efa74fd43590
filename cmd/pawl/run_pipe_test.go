//go:build linux

package main

import (
	"os/exec"
	"testing"

	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestPythonExample(t *testing.T) {
	t.Parallel()
	example := blocks(pages(t)["docs/reference/command.md"], "python")[0]
	s := onRedis(t, redistest.Start(t))
	run := func(work string, code int, message string) {
		t.Helper()
		p := s.startCommand(exec.Command("python3", "-c", "import os\ndef work(token): "+work+"\n"+example))
		p.wantCode(code)
		p.wantErr(message)
	}
	run(`assert os.system("pawl run -n report true") != 0, "VIOLATION: the lock is free"`, 0, "held by")
	s.expect(0, "", "run", "-n", "report", "true")
	run(`os.kill(os.getpid(), 9)`, -9, "")
	run(`os.system(f"pawl unlock --token {token} report"); lock.stdout.read()`, 1, "RuntimeError: the lock was lost")
	s.env = []string{"PAWL_BACKEND=nonsense"}
	run(`os._exit(0)`, 1, "RuntimeError: the lock was not acquired")
}
