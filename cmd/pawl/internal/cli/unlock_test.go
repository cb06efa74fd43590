package cli

import (
	"errors"
	"io"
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
