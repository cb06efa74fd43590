package cli

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
)

// The command that unlock proposes reaches the same lock, has no password, and runs nothing that is in the backend.
func TestProposedCommand(t *testing.T) {
	_, err := chooseHold(cmdkit.Target{URL: "redis://ann:hunter2@h?layout=plain&password=hunter2", Prefix: "a b"},
		pawl.Info{Name: "-a>b", Holders: []pawl.Holder{{ID: "x;reboot"}}}, "", nil, io.Discard)
	const want = `  pawl unlock --backend 'redis://ann@h?layout=plain' --prefix 'a b' --token 'x;reboot' -- '-a>b'`
	if f, ok := errors.AsType[*exit.Failure](err); !ok || f.Hint != want {
		t.Errorf("got %#v", err)
	}
}

func TestUnlockProposesTheIDOfAHoldWithoutAToken(t *testing.T) {
	info := pawl.Info{Name: "deploy", Holders: []pawl.Holder{{ID: "client:1"}}}
	_, err := chooseHold(cmdkit.Target{URL: "redlock://a,b,c"}, info, "42", nil, nil)
	f, ok := err.(*exit.Failure)
	if !ok || f.Code != exit.Conflict || !strings.Contains(f.Hint, "--token client:1 deploy") {
		t.Errorf("got %#v, want a conflict that proposes the ID", err)
	}
}
