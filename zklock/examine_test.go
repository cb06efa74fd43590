package zklock_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestExamineNoticesServersThatAreNoEnsemble(t *testing.T) {
	t.Parallel()
	check := func(what, addr string, level driver.Level, why string) {
		t.Helper()
		found := open(t, url(server.Addr+","+addr), nil).Examine(t.Context(), 30*time.Second)
		if f := found[len(found)-1]; f.Check != "ensemble" || f.Level != level || !strings.Contains(f.Why, why) {
			t.Errorf("%s: got %+v, want %v and %q", what, found, level, why)
		}
	}
	var fine driver.Level
	second := zktest.Start(t, zktest.Config{})
	check("two servers", second.Addr, driver.Failure, "not one ensemble")
	check("two addresses of one server", testkit.StartProxy(t, server.Addr).Addr, fine, "2 of 2")
	second.Stop()
	check("a silent server", second.Addr, fine, "not checked")
	check("a silent server", second.Addr, fine, second.Addr+", which may be down")
}
