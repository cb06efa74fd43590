package goredis_test

import (
	"errors"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A grant that was meant for another request is not trusted.
func TestReplyToAnotherRequestIsNoGrant(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	addr := redistest.StartRouter(t, func(args []string) (string, string) {
		if len(args) > 3 && args[3] == "pawl:{orders}" {
			return "", "*2\r\n$5\r\nother\r\n$1\r\n1"
		}
		return s.Addr, ""
	})
	d := over(t, clientAt(t, addr), &redislock.Options{NoMessages: true})
	h := request("orders").Hold
	for what, err := range map[string]error{"Try": try(d, t.Context(), "orders"),
		"Renew": d.Renew(t.Context(), []driver.Hold{h})[0], "Release": d.Release(t.Context(), h, driver.End{})} {
		if err == nil || driver.Certain(err) || errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("VIOLATION: %s trusted the reply to another request: %v", what, err)
		}
	}
}

// A release whose response was lost has been applied, and says so when it is sent again.
func TestResentReleaseReportsNoLoss(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		network := testkit.StartProxy(t, redistest.Start(t).Addr)
		for _, o := range []*redislock.Options{{NoMessages: true}, {NoMessages: true, NoMerging: true}} {
			d := open(t, network.Addr, o)
			renewsAll(t, d, 1)
			h := acquire(t, d, "orders").Hold
			network.CutAt(testkit.BeforeResponse)
			if err := d.Release(t.Context(), h, driver.End{}); err != nil {
				t.Error(err)
			}
			if err := d.Release(t.Context(), h, driver.End{}); !errors.Is(err, driver.ErrNotHeld) {
				t.Errorf("a second Release: %v", err)
			}
		}
	})
}
