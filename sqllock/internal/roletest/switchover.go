package roletest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/pgpair"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// StartPair starts a PostgreSQL primary with a streaming standby.
func StartPair(t testing.TB) *pgpair.Pair {
	node := func() pgpair.Node {
		s := sqltest.StartPostgres(t)
		return pgpair.Node{Server: s, Dir: s.Dir, Addr: s.Addr, URL: s.URL}
	}
	return pgpair.Start(t, node(), node())
}

// SeveralHosts checks a driver whose URL names a primary and its standby. open must create the tables if they are missing.
// onPool returns a driver for the same tables on a pool of sqllock.OpenDB.
func SeveralHosts(t *testing.T, open, onPool Open) {
	pair := StartPair(t)
	must(t, try(t, open(pair.StandbyFirst()), newHold("first"))) // The tables do not exist yet.
	pair.AwaitStandby()
	if err := try(t, open(pair.StandbyFirst()), newHold("second")); err != nil {
		t.Errorf("the first request of a driver that has connected to the standby: %v", err)
	}

	for name, d := range map[string]driver.Driver{
		"the caller's pool":  onPool(pair.StandbyFirst()),
		"an explicit choice": open(pair.StandbyFirst() + "&target_session_attrs=any"),
	} {
		if err := try(t, d, newHold(name)); err == nil || !strings.Contains(err.Error(), "target_session_attrs=read-write") {
			t.Errorf("%s: got %v, want a refusal that names the parameter", name, err)
		}
	}

	readerStaysOnTheStandby(t, pair, open)
	switchOver(t, pair, open)
}

func readerStaysOnTheStandby(t *testing.T, pair *pgpair.Pair, open Open) {
	var opened connections
	primary := testkit.StartProxy(t, pair.Primary.Addr)
	primary.Measure(&opened)
	reader := open(strings.Replace(pair.StandbyFirst(), pair.Primary.Addr, primary.Addr, 1)).(driver.Inspector)
	for range 3 {
		if shown, err := reader.Inspect(t.Context(), "first"); err != nil || len(shown.Holds) != 1 {
			t.Errorf("the standby shows %+v, %v", shown, err)
		}
		time.Sleep(600 * time.Millisecond) // The driver replaces a connection each second.
	}
	if n := opened.Load(); n > 0 {
		t.Errorf("a driver that only reads has made %d connections to the second host", n)
	}
}

// switchOver switches the roles twice, while one client holds a lock and another waits for it.
func switchOver(t *testing.T, pair *pgpair.Pair, open Open) {
	url := pair.PrimaryFirst()
	holder, other := pawl.New(open(url)), pawl.New(open(url))
	defer holder.Close()
	defer other.Close()
	lease, err := holder.With(pawl.Options{TTL: 24 * time.Second}).Mutex("kept").Lock(t.Context())
	must(t, err)
	defer lease.Unlock()
	waited := make(chan error, 1)
	go func() { waited <- other.Mutex("kept").Do(t.Context(), nothing) }()

	for range 2 {
		pair.Demote()
		err := other.Mutex("free").TryDo(t.Context(), nothing)
		if !errors.Is(err, pawl.ErrUnavailable) {
			t.Errorf("%swithout a primary: got %v, want ErrUnavailable", testkit.ViolationIf(err == nil), err)
		}
		if info, err := other.Inspect(t.Context(), "kept"); err != nil || len(info.Holders) != 1 {
			t.Errorf("a standby shows %+v, %v", info, err)
		}

		pair.Promote()
		if err := other.With(pawl.Options{Wait: 5 * time.Second}).Mutex("free").Do(t.Context(), nothing); err != nil {
			t.Errorf("after the switchover: %v", err)
		}
		testkit.MustRenew(t, lease)
		if len(waited) > 0 {
			err := <-waited
			t.Fatalf("%sthe wait for a held lock has ended with %v", testkit.ViolationIf(err == nil), err)
		}
	}
	must(t, lease.Unlock())
	select {
	case err := <-waited:
		must(t, err)
	case <-time.After(testkit.Timeout):
		t.Error("the waiter has not got the lock")
	}
}

func nothing(context.Context) error { return nil }
