package watch

import (
	"errors"
	"testing"
)

func TestCause(t *testing.T) {
	for text, want := range map[string]string{
		`pawl: steal "a\": b": connection reset`:                  "connection reset",
		`outcome unknown: pawl: steal "a@tick": connection reset`: "outcome unknown: connection reset",
		`pawl: job "a" is not paused`:                             `job "a" is not paused`,
		`pawl: jobs "": "a": its history is damaged`:              `"a": its history is damaged`,
		`pawl: inspect "pawl:a": keys that begin with pawl: are`:  "keys that begin with pawl: are",
	} {
		if got := Cause(errors.New(text)); got != want {
			t.Errorf("the cause of %q is %q, want %q", text, got, want)
		}
	}
}
