//go:build linux

package main

import (
	"context"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// deleteResult deletes the result of x at a terminal. Before that, it checks that scripts are told how to.
func (s *sandbox) deleteResult() {
	s.t.Helper()
	for command, code := range map[string]int{"delete-result": 64, "unlock": 1} {
		s.expect(code, "pawl delete-result", command, "x")
	}

	terminal := s.on("pawl", "delete-result", "x")
	terminal.await("[y/N]")
	terminal.keys("y\n")
	if code := terminal.state().ExitStatus(); code != 0 {
		s.t.Errorf("exit code %d: %s", code, terminal.text.String())
	}
	s.expect(1, "has no result", "delete-result", "x")
}

func TestDeleteResultAtATerminal(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"file://" + t.TempDir(),
		redistest.Start(t).URL,
		etcdtest.Start(t, etcdtest.Options{}).URL,
		"zk://" + zktest.Start(t, zktest.Config{}).Addr + "/locks",
	} {
		d, err := backend.Open(t.Context(), url, "")
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(d)
		defer locks.Close()

		_, err = pawl.Once(t.Context(), locks, "x", time.Hour, func(context.Context) (int, error) { return 1, nil })
		if err != nil {
			t.Fatal(err)
		}
		onURL(t, url).deleteResult()
	}
}
