package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
)

// The command that unlock proposes runs nothing that a stranger wrote into the store.
func TestProposedCommandIsQuoted(t *testing.T) {
	_, err := choose(pawl.Info{Name: "a>b", Holders: []pawl.Holder{{ID: "x;reboot"}}}, "", nil, io.Discard)
	if err == nil || !strings.HasSuffix(err.Error(), "pawl unlock --fence 'x;reboot' 'a>b'") {
		t.Errorf("got %v", err)
	}
}
