//go:build linux

package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestReplicasInTheURL(t *testing.T) {
	t.Parallel()
	primary, replica := replicated(t)
	primary.InStep()
	confirmed := primary.URL + "?replicas=1"
	s := onURL(t, confirmed)

	// The parameter selects no other locks.
	nested := s.expect(0, "", "run", "x", "pawl", "run", "--backend", primary.URL, "-n", "--status-fd", "1", "x", "true")
	if !strings.Contains(nested, `"joined":true`) {
		t.Errorf("a nested run without the parameter did not join: %s", nested)
	}
	ticket := s.expect(0, "", "acquire", "--ttl", "1m", "x")
	s.expect(0, "", "release", "--backend", primary.URL, ticket)

	s.expect(0, "", "run", "--backend", confirmed+"&layout=plain", "x", "true")
	quorum := "redlock://" + strings.Join([]string{closedAddr(t), closedAddr(t), closedAddr(t)}, ",")
	s.expect(64, "no parameter replicas", "run", "--backend", quorum+"?replicas=1", "x", "true")

	replica.Kill()
	s.expect(69, "only 0 of 1 replicas confirmed it in time (replicas in the URL)", "run", "-n", "x", "true")
}

func TestReleaseNeedsNoReplica(t *testing.T) {
	t.Parallel()
	primary, replica := replicated(t)
	primary.InStep()
	s := onURL(t, primary.URL+"?replicas=1")
	ticket := s.expect(0, "", "acquire", "--ttl", "1h", "-w", "1m", "steps")
	replica.Kill()

	primary.Do("CONFIG", "RESETSTAT")
	s.expect(0, "", "release", ticket)
	s.expect(1, "", "inspect", "steps")
	if strings.Contains(primary.Do("INFO", "commandstats"), "cmdstat_wait") {
		t.Error("pawl release has sent WAIT")
	}
}

func TestLockDelayThatNoReplicaConfirms(t *testing.T) {
	t.Parallel()
	primary, replica := replicated(t)
	primary.InStep()
	s := onURL(t, primary.URL+"?replicas=1")
	run, _ := s.hold(holds+"; exit 3", "--ttl", "1h", "--lock-delay", "10m")
	replica.Kill()

	s.touch("go")
	run.wantCode(3)
	run.wantErr("0 of 1 replicas confirmed")
	if shown := s.expect(0, "", "inspect", "x"); !regexp.MustCompile(`\b(8|9|10)m(\d|\b)`).MatchString(shown) {
		t.Errorf("the lock does not end with its --lock-delay:\n%s", shown)
	}
}
