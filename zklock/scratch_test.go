package zklock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/zklock"
)

func openAsOperator(ctx context.Context, t *testing.T, root string) *zklock.Driver {
	t.Helper()
	d, err := zklock.Open(ctx, "zk://operator:password@"+server.Addr+root, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func TestScratchRootDoesNotShutTheApplicationOut(t *testing.T) {
	t.Parallel()
	for name, below := range map[string]string{"the root exists": "", "the root is missing": "/app/locks"} {
		t.Run(name, func(t *testing.T) {
			conn, base := connect(t, server.Addr, time.Minute), "/"+fresh()
			makePersistent(t, conn, base)
			root, ctx := base+below, callctx.WithScratchRoot(t.Context())
			first := openAsOperator(ctx, t, root)
			h, _ := acquire(t, first, request(driver.Once, "exercise", time.Minute))
			if err := first.Release(ctx, h, driver.End{Keep: time.Hour}); err != nil {
				t.Fatal(err)
			}

			app := open(t, "zk://"+server.Addr+root, nil)
			acquire(t, app, request(driver.Exclusive, "report", time.Minute))
			if _, err := zklock.SweepOnce(t.Context(), app); err != nil {
				t.Errorf("the application's sweep: %v", err)
			}
			for r, err := range app.List(t.Context(), "") {
				if err != nil || r.Name != "report" {
					t.Errorf("the application lists %q, %v", r.Name, err)
				}
			}

			second := openAsOperator(ctx, t, root)
			_, err := try(t, second, request(driver.Once, "exercise", time.Minute))
			wantIs(t, "the second client of the exercise", err, driver.ErrDone)
			second.Close()
			first.Close()
			if got := childrenOf(t, conn, base); len(got) != 1 {
				t.Errorf("%q are left, want only the application's directory", got)
			}
		})
	}
}

func TestScratchRootNeedsThePrivilegeOfAnApplication(t *testing.T) {
	t.Parallel()
	conn, root := connect(t, server.Addr, time.Minute), "/"+fresh()
	if _, err := conn.Create(root, nil, 0, zk.WorldACL(zk.PermRead)); err != nil {
		t.Fatal(err)
	}
	d := openAsOperator(callctx.WithScratchRoot(t.Context()), t, root)
	_, err := try(t, d, request(driver.Exclusive, "a", time.Minute))
	wantIs(t, "in a read-only root", err, driver.ErrDenied)

	deleteAll(t, conn, root)
	if _, err := try(t, d, request(driver.Exclusive, "a", time.Minute)); !errors.Is(err, zk.ErrNoNode) {
		t.Errorf("after the root was deleted: got %v, want it not to be created again", err)
	}
}
