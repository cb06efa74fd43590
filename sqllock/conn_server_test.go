package sqllock

import (
	"errors"
	"testing"

	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
)

// Two connections to a standby are in use when the pool begins to prefer the primary, so closing the idle ones misses both.
func TestPostgresStandbyAnswersNoReadOnceThePrimaryIsPreferred(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, pair := t.Context(), roletest.StartPair(t)
	creator, err := Open(ctx, pair.Primary.URL, nil)
	check(err)
	check(creator.Close())
	pair.AwaitStandby()

	d, err := OpenExisting(pair.StandbyFirst(), nil)
	check(err)
	defer d.Close()
	conns := make([]*conn, 2)
	for i := range conns {
		conns[i], err = d.connect(ctx)
		check(err)
	}

	d.leaveStandbyIfRequested(callctx.ForWrite(ctx))
	for i, c := range conns {
		_, err := c.read(ctx, "load", [][]byte{keyOf("name")})
		c.close()
		if !errors.Is(err, fault.ErrReconnected) {
			t.Errorf("the read on connection %d: got %v, want %v", i+1, err, fault.ErrReconnected)
		}
	}

	snap, err := d.read(ctx, "read", []string{"name"})
	check(err)
	if snap.readOnly {
		t.Error("the standby has answered the next read")
	}
}
