package ensemble

import (
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
)

func TestExamineApprovesAnEnsemble(t *testing.T) {
	t.Parallel()
	d, err := zklock.Open(t.Context(), "zk://"+three.Addrs(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	found := d.Examine(t.Context(), 30*time.Second)
	if f := found[len(found)-1]; !strings.Contains(f.Why, "fit one ensemble") {
		t.Errorf("got %+v", found)
	}
}

// The finding passes, because a healthy server may refuse srvr.
func TestExamineNamesASilentServer(t *testing.T) {
	t.Parallel()
	down, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	d, err := zklock.Open(t.Context(), "zk://"+three.Addrs()+","+down, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	found := d.Examine(t.Context(), 30*time.Second)
	if f := found[len(found)-1]; f.Level != driver.Fine || !strings.Contains(f.Why, down+", which may be down") {
		t.Errorf("got %+v", found)
	}
}
