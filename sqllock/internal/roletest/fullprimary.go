package roletest

// This file tests a primary that serves its connections but accepts no new one, beside a standby that does.

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/tests/pgpair"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// cluster is a pair whose clients log in as the role app, to which connection limits apply.
type cluster struct {
	*pgpair.Pair
	admin *sql.DB // of the primary
	open  Open
}

func startCluster(t *testing.T, open Open) *cluster {
	c := &cluster{Pair: StartPair(t), open: open}
	c.admin = c.Primary.DB()
	c.exec(t, "CREATE ROLE app LOGIN PASSWORD 'app'")
	c.exec(t, "GRANT ALL ON SCHEMA public TO app")
	must(t, open(asApp(t, c.Primary.URL)).Close())
	c.AwaitStandby()
	return c
}

// FullPrimary checks a driver with two hosts, of which one refuses new connections. open must create the tables if they are
// missing.
func FullPrimary(t *testing.T, open Open) {
	c := startCluster(t, open)
	for order, hosts := range map[string]string{"PrimaryFirst": c.PrimaryFirst(), "StandbyFirst": c.StandbyFirst()} {
		t.Run(order+"/ConnectionLimit", func(t *testing.T) {
			c.keepsItsHold(t, hosts, func() { c.fill(t, c.Primary) })
		})
		t.Run(order+"/RejectedLogins", func(t *testing.T) {
			c.keepsItsHold(t, hosts, func() { c.rejectLogins(t) })
		})
		t.Run(order+"/ProxyClosesNewConnections", func(t *testing.T) {
			address, refuse := startRefusingProxy(t, c.Primary.Addr)
			c.keepsItsHold(t, strings.Replace(hosts, c.Primary.Addr, address, 1), refuse)
		})
		t.Run(order+"/FullStandby", func(t *testing.T) {
			c.keepsItsHold(t, hosts, func() { c.fill(t, c.Standby) })
		})
		t.Run(order+"/Reader", func(t *testing.T) { c.readerUsesTheStandby(t, hosts) })
	}
	t.Run("Attempts", c.limitsItsAttempts)
	t.Run("Failover", c.followsAFailover)
}

// ListenerOnFullPrimary checks a driver that starts to listen for notifications while it has one connection, and can open no
// other. The driver must have the method Waiting.
func ListenerOnFullPrimary(t *testing.T, open Open) {
	c := startCluster(t, open)
	t.Run("OneHost", func(t *testing.T) { c.keepsItsOnlyConnection(t, c.Primary.URL) })
	t.Run("TwoHosts", func(t *testing.T) { c.keepsItsOnlyConnection(t, c.PrimaryFirst()) })
}

func (c *cluster) keepsItsOnlyConnection(t *testing.T, hosts string) {
	d := c.open(asApp(t, hosts))
	defer d.Close()
	waiting := d.(interface{ Waiting() string }).Waiting
	c.fill(t, c.Primary)

	held := newHold(t.Name())
	must(t, try(t, d, held))
	testkit.Eventually(t, "the listener has failed", func() bool { return strings.Contains(waiting(), "53300") })

	// With one host, a call fails if it needs the connection while that is in use. The client retries a renewal too.
	testkit.Retry(t, 5*time.Second, "a renewal", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return d.Renew(ctx, []driver.Hold{held})[0]
	})

	c.exec(t, "ALTER ROLE app CONNECTION LIMIT -1")
	testkit.Eventually(t, "the driver listens", func() bool { return waiting() == "notifications" })
}

func (c *cluster) keepsItsHold(t *testing.T, hosts string, refuse func()) {
	d := c.open(asApp(t, hosts))
	defer d.Close()
	held := newHold(t.Name())
	must(t, try(t, d, held))

	refuse()
	for round := range 3 {
		concurrently(t, func(i int) error { return try(t, d, newHold(fmt.Sprint(t.Name(), round, i))) })
		must(t, d.Renew(t.Context(), []driver.Hold{held})[0])
	}

	_, err := d.(driver.Inspector).Inspect(callctx.ForWrite(t.Context()), held.Name) // as an action on a job does
	must(t, err)
	must(t, d.Release(t.Context(), held, driver.End{}))
}

// limitsItsAttempts counts the connections to the standby while many calls share those to a full primary.
func (c *cluster) limitsItsAttempts(t *testing.T) {
	var opened connections
	standby := testkit.StartProxy(t, c.Standby.Addr)
	standby.Measure(&opened)
	d := c.open(asApp(t, strings.Replace(c.PrimaryFirst(), c.Standby.Addr, standby.Addr, 1)))
	defer d.Close()
	c.fill(t, c.Primary)

	began := time.Now()
	for round := range 50 {
		concurrently(t, func(i int) error { return try(t, d, newHold(fmt.Sprint(t.Name(), round, i))) })
	}

	const beforeFirstFailure, perSecond = 16, 30
	n, took := opened.Load(), time.Since(began)
	t.Logf("%d connections in %v", n, took)
	if float64(n) > beforeFirstFailure+perSecond*took.Seconds() {
		t.Errorf("want at most %d a second", perSecond)
	}
}

func (c *cluster) readerUsesTheStandby(t *testing.T, hosts string) {
	early := c.open(asApp(t, hosts))
	defer early.Close()
	must(t, inspect(t, early, 0))

	c.fill(t, c.Primary)
	late := c.open(asApp(t, hosts))
	defer late.Close()
	for _, d := range []driver.Driver{early, late, early, late} {
		concurrently(t, func(i int) error { return inspect(t, d, i) })
	}
}

// followsAFailover kills a full primary, to which the drivers have several idle connections.
func (c *cluster) followsAFailover(t *testing.T) {
	reader, writer := c.open(asApp(t, c.PrimaryFirst())), c.open(asApp(t, c.PrimaryFirst()))
	held := newHold(t.Name())
	must(t, try(t, writer, held))
	concurrently(t, func(i int) error { return inspect(t, reader, i) })
	concurrently(t, func(i int) error { return inspect(t, writer, i) })
	c.fill(t, c.Primary)

	c.Primary.Kill()
	must(t, inspect(t, reader, 0))
	must(t, inspect(t, writer, 0))

	c.Promote()
	c.admin = c.Primary.DB()
	must(t, writer.Renew(t.Context(), []driver.Hold{held})[0])
	must(t, try(t, writer, newHold("after the failover")))
}

// fill uses up the connection limit of app on one server until the test ends. A client that closes its connections there gets
// no new one.
func (c *cluster) fill(t *testing.T, n pgpair.Node) {
	const limit = 24
	others, err := sql.Open("pgx", asApp(t, n.URL))
	must(t, err)
	t.Cleanup(func() { others.Close() })
	for range limit {
		conn, err := others.Conn(t.Context())
		must(t, err)
		t.Cleanup(func() { conn.Close() })
	}

	c.exec(t, fmt.Sprint("ALTER ROLE app CONNECTION LIMIT ", limit))
	t.Cleanup(func() { c.exec(t, "ALTER ROLE app CONNECTION LIMIT -1") })
	c.AwaitStandby()
}

// rejectLogins makes the pg_hba.conf of the primary reject app until the test ends.
func (c *cluster) rejectLogins(t *testing.T) {
	file := filepath.Join(c.Primary.Dir, "data", "pg_hba.conf")
	rules, err := os.ReadFile(file)
	must(t, err)

	install := func(rejection string) {
		must(t, os.WriteFile(file, append([]byte(rejection), rules...), 0o600))
		c.exec(t, "SELECT pg_reload_conf()")
		testkit.Eventually(t, "the server has read pg_hba.conf", func() bool {
			db, err := sql.Open("pgx", asApp(t, c.Primary.URL))
			must(t, err)
			defer db.Close()
			return (db.Ping() == nil) == (rejection == "")
		})
	}
	install("host all app all reject\n")
	t.Cleanup(func() { install("") })
}

// startRefusingProxy starts a proxy that closes each new connection once refuse has been called.
func startRefusingProxy(t *testing.T, target string) (address string, refuse func()) {
	var refusing atomic.Bool
	proxy := testkit.StartProxy(t, target)
	proxy.Watch(nil, func(l *testkit.Link, w testkit.Direction, _ []byte) testkit.Action {
		if w == testkit.Down || l.Note != nil {
			return testkit.Pass
		}
		if refusing.Load() {
			return testkit.Cut
		}
		l.Note = "accepted"
		return testkit.Pass
	})
	return proxy.Addr, func() { refusing.Store(true) }
}

func (c *cluster) exec(t *testing.T, statement string) {
	t.Helper()
	_, err := c.admin.Exec(statement)
	must(t, err)
}

// asApp replaces the credentials in a URL.
func asApp(t *testing.T, location string) string {
	_, hosts, found := strings.Cut(location, "@")
	if !found {
		t.Fatal("the URL has no user")
	}
	return "postgres://app:app@" + hosts
}

func inspect(t *testing.T, d driver.Driver, name int) error {
	_, err := d.(driver.Inspector).Inspect(t.Context(), fmt.Sprint(name))
	return err
}

// concurrently makes enough calls at once that a driver opens further connections. All must succeed.
func concurrently(t *testing.T, call func(i int) error) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for i := range 8 {
		calls.Go(func() {
			if err := call(i); err != nil {
				t.Errorf("call %d: %v", i, err)
			}
		})
	}
}
