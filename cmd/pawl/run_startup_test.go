//go:build linux

package main

import (
	"net/url"
	"syscall"
	"testing"
)

func TestWaitForABackendThatStartsLate(t *testing.T) {
	onRedisAndPostgres(t, func(t *testing.T, raw string, server restartable) {
		s := onURL(t, raw)
		server.Kill()
		s.expect(69, "refused", "run", "x", "--", "true")
		s.expect(69, "timed out after", "run", "-q", "-w", "0.3", "x", "--", "true")

		run := s.start("run", "-v", "-w", "1h", "x", "--", "true")
		acquire := s.start("acquire", "-v", "-w", "1h", "--ttl", "1h", "y")
		stopped := s.start("run", "-v", "-w", "1h", "z", "--", "true")
		for _, p := range []*proc{run, acquire, stopped} {
			p.awaitErr("waiting for the backend")
		}
		stopped.Process.Signal(syscall.SIGTERM)
		stopped.wantCode(-int(syscall.SIGTERM))
		server.Restart()
		run.wantCode(0)
		acquire.wantCode(0)

		wrong, err := url.Parse(raw)
		if err != nil {
			t.Fatal(err)
		}
		wrong.User = url.UserPassword(wrong.User.Username(), "wrong")
		s.expect(77, "", "run", "--backend", wrong.String(), "-w", "1h", "x", "--", "true")
	})
}
