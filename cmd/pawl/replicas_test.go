//go:build linux

package main

import (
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

	s.expect(64, "no parameter replicas", "run", "--backend", confirmed+"&layout=plain", "x", "true")
	quorum := "redlock://" + strings.Join([]string{closedAddr(t), closedAddr(t), closedAddr(t)}, ",")
	s.expect(64, "no parameter replicas", "run", "--backend", quorum+"?replicas=1", "x", "true")

	replica.Kill()
	s.expect(69, "only 0 of 1 replicas confirmed it in time (replicas in the URL)", "run", "-n", "x", "true")
}
