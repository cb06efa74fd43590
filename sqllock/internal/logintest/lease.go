package logintest

// This file holds a lease while the server refuses the driver's new connections.

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// refusal is a way to refuse the logins of the user app for some time.
type refusal struct {
	server     *sqltest.Server
	begin, end func()
	says       string // part of the server's error
}

func (b Backend) testLeaseOfALockedAccount(t *testing.T) {
	s, admin := b.startMySQL(t)
	createAccount(t, s, admin, "app", "")
	b.holdThrough(t, refusal{server: s, says: "is locked",
		begin: func() { exec(t, admin, "ALTER USER app ACCOUNT LOCK") },
		end:   func() { exec(t, admin, "ALTER USER app ACCOUNT UNLOCK") },
	})
}

func (b Backend) testLeaseBehindAPooler(t *testing.T) {
	s := b.startPostgres(t)
	b.holdThrough(t, refusal{server: sqltest.StartPgBouncer(t, s, withAuthQuery), says: "no such user",
		begin: func() { execAsAdmin(t, s, "ALTER ROLE app NOLOGIN") },
		end:   func() { execAsAdmin(t, s, "ALTER ROLE app LOGIN") },
	})
}

// holdThrough checks that a lease survives a refusal that ends in time, and otherwise lasts until its deadline.
func (b Backend) holdThrough(t *testing.T, r refusal) {
	network := testkit.StartProxy(t, r.server.Addr)
	d, err := b.Open(t.Context(), strings.Replace(login(r.server, "app", password), r.server.Addr, network.Addr, 1))
	check(t, err)
	var refused atomic.Int32
	count := func(e pawl.Event) {
		if e.Op == pawl.Renewed && e.Err != nil && strings.Contains(e.Err.Error(), r.says) {
			refused.Add(1)
		}
	}
	locks := pawl.New(d).With(pawl.Options{TTL: 12 * time.Second, OnEvent: count})
	defer locks.Close()

	lease, err := locks.Mutex("a").Lock(t.Context())
	check(t, err)
	refuseRenewals := func() (deadline time.Time) {
		r.begin()
		network.Cut()
		enough := refused.Load() + 3
		testkit.Eventually(t, "refused renewals", func() bool { return refused.Load() >= enough || lease.Err() != nil })
		check(t, lease.Err())
		return lease.Deadline()
	}

	deadline := refuseRenewals()
	r.end()
	time.Sleep(time.Until(deadline) + time.Second)
	check(t, lease.Err())

	deadline = refuseRenewals()
	<-lease.Done()
	lost, _ := errors.AsType[*pawl.LostError](lease.Err())
	if early := time.Until(deadline); early > 100*time.Millisecond || lost.Reason != pawl.Expired {
		t.Errorf("%v before its deadline: %v", early, lost)
	}

	r.end() // so that the cleanup does not delay Close
}
