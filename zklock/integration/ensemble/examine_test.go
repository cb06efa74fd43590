package ensemble

import (
	"strings"
	"testing"
	"time"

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
