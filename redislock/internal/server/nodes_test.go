package server

import (
	"context"
	"slices"
	"testing"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

func TestMissingPrimaries(t *testing.T) {
	owners := []string{"a:1", "b:1"}
	for name, c := range map[string]struct{ listed, want []string }{
		"all are listed":                       {[]string{"a:1", "b:1"}, nil},
		"one has failed":                       {[]string{"a:1"}, []string{"b:1"}},
		"one has failed, and another is empty": {[]string{"a:1", "c:1"}, []string{"b:1"}},
		"rewritten addresses":                  {[]string{"nat:1", "nat:2"}, nil},
		"too few rewritten addresses":          {[]string{"nat:1"}, owners},
	} {
		listed := map[string]wire.Node{}
		for _, addr := range c.listed {
			listed[addr] = func(context.Context, wire.Command) wire.Result { return wire.Result{} }
		}
		if got := missingPrimaries(owners, listed, len(listed)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Without the owners, a listing could leave out the locks of a failed primary.
func TestOnlyALastingRefusalExcusesUnknownSlotOwners(t *testing.T) {
	for cause, excused := range map[error]bool{
		wire.Refusal("NOPERM this user has no permissions to run the 'cluster|slots' command"): true,
		wire.Refusal("ERR unknown command 'CLUSTER'"):                                          true,
		wire.Refusal("LOADING Redis is loading the dataset in memory"):                         false,
		errTimeout: false,
	} {
		do := node(func(string, ...string) (wire.Reply, error) { return wire.Reply{}, new(Server).translate(cause) })
		if _, err := do.slotOwners(); (err == nil) != excused {
			t.Errorf("after %v: %v", cause, err)
		}
	}
}
