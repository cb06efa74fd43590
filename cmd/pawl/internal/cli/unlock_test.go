package cli

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
)

// The command that unlock proposes reaches the same lock, has no password, and runs nothing that is in the backend.
func TestProposedCommand(t *testing.T) {
	_, err := chooseHold(target{url: "redis://ann:hunter2@h?layout=plain&password=hunter2", prefix: "a b"},
		pawl.Info{Name: "-a>b", Holders: []pawl.Holder{{ID: "x;reboot"}}}, "", nil, io.Discard)
	const want = `  pawl unlock --backend 'redis://ann@h?layout=plain' --prefix 'a b' --token 'x;reboot' -- '-a>b'`
	if f, ok := errors.AsType[*failure](err); !ok || f.hint != want {
		t.Errorf("got %#v", err)
	}
}

func TestUnlockProposesTheIDOfAHoldWithoutAToken(t *testing.T) {
	info := pawl.Info{Name: "deploy", Holders: []pawl.Holder{{ID: "client:1"}}}
	_, err := chooseHold(target{url: "redlock://a,b,c"}, info, "42", nil, nil)
	f, ok := err.(*failure)
	if !ok || f.code != exitConflict || !strings.Contains(f.hint, "--token client:1 deploy") {
		t.Errorf("got %#v, want a conflict that proposes the ID", err)
	}
}
