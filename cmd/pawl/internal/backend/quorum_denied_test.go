package backend

import (
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestQuorumIsDeniedIfAMajorityRefusesThePassword(t *testing.T) {
	t.Parallel()
	member := func(password string) string { return redistest.Start(t, "--requirepass", password).Addr }
	disagreeing := "redlock://:made-up@" + member("other") + "," + member("made-up")

	_, err := Open(t.Context(), disagreeing+","+member("other"), "")
	testkit.WantClass(t, "Open", err, pawl.ErrDenied, "wrong user name or password")

	d, err := Open(t.Context(), disagreeing+","+member("made-up"), "")
	if err != nil {
		t.Fatalf("with one member that refuses: %v", err)
	}
	d.Close()
}
