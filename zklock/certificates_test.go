package zklock_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestRenewedCertificatesAreUsed(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir := t.TempDir()
	cert, key := certtest.Files(t, dir)
	network := testkit.StartProxy(t, certtest.Relay(t, zktest.Start(t, zktest.Config{}).Addr, cert, key))
	d, err := zklock.Open(ctx, "zks://"+network.Addr+"/locks?ca="+cert+"&cert="+cert+"&key="+key, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d)
	defer locks.Close()
	certtest.Files(t, dir)
	network.Cut()
	if err := locks.Mutex("a").Do(ctx, func(context.Context) error { return nil }); err != nil {
		t.Error(err)
	}
}
