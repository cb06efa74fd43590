package server_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

const (
	maxSessions = 40 // of one client

	// The leases have TTLs of leaseTTL and more. Each is due for renewal during a fault, and valid for a while after it.
	leaseTTL      = 33 * time.Second
	faultDuration = 20 * time.Second
)

// semiSyncPair is a MySQL or MariaDB primary whose commits wait for its replica. By default a waiting commit keeps its
// rows locked on MySQL, and not on MariaDB.
type semiSyncPair struct {
	primary, replica product
	link             *testkit.Proxy // carries the replication
	route            *testkit.Proxy // from the clients to the primary
}

func startSemiSyncPair(t *testing.T) *semiSyncPair {
	source := []string{"--rpl-semi-sync-master-timeout=3600000"}
	follower := []string{"--rpl-semi-sync-slave-enabled"}
	enable := "SET GLOBAL rpl_semi_sync_master_enabled = 1" // Not an argument, because the server commits at its start.
	follow := "CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %s, MASTER_USER = 'pawl', MASTER_PASSWORD = '%s'"
	if sqltest.UsesMySQL() {
		source = []string{"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=3600000"}
		follower = []string{"--plugin-load-add=semisync_replica.so", "--rpl-semi-sync-replica-enabled"}
		enable = "SET GLOBAL rpl_semi_sync_source_enabled = 1"
		follow = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %s, SOURCE_USER = 'pawl', " +
			"SOURCE_PASSWORD = '%s', GET_SOURCE_PUBLIC_KEY = 1"
	}
	p := &semiSyncPair{
		primary: mariadb(t, append(source, "--server-id=1", "--log-bin=binlog", "--sync-binlog=0", "--binlog-format=ROW")...),
		replica: mariadb(t, append(follower, "--server-id=2")...),
	}
	p.link, p.route = testkit.StartProxy(t, p.primary.Addr), testkit.StartProxy(t, p.primary.Addr)
	host, port, _ := net.SplitHostPort(p.link.Addr)
	p.primary.exec(t, enable)
	p.replica.exec(t, fmt.Sprintf(follow, host, port, p.primary.secrets()[0]))
	p.replica.exec(t, "START REPLICA")
	return p
}

// awaitReplica waits until the replica has applied what the primary has committed. It creates a table to find that out.
func (p *semiSyncPair) awaitReplica(t *testing.T, table string) {
	p.primary.exec(t, "CREATE TABLE "+table+" (one INT PRIMARY KEY)")
	eventually(t, "the replica has caught up", func() bool {
		return p.replica.count(t, "SELECT COUNT(*) FROM information_schema.tables WHERE table_name = '"+table+"'") == 1
	})
}

func (p *semiSyncPair) stall()  { p.link.Block(testkit.Down, true) }
func (p *semiSyncPair) resume() { p.link.Block(testkit.Down, false) }

// failOver sends new connections to the replica. The existing ones stay silent.
func (p *semiSyncPair) failOver() {
	p.route.Retarget(p.replica.Addr)
	p.route.Forget()
}

// busyClient holds leases, and makes all kinds of calls. It has a user and tables of its own.
type busyClient struct {
	name   string
	db     *sql.DB // nil: it has used Open
	driver *sqllock.Driver
	locks  *pawl.Client
	leases []*pawl.Lease
	short  []*pawl.Lease // to be released during the fault

	mu          sync.Mutex
	renewed     map[string]time.Time // the last renewal of each lease
	unexplained error                // of a call for a free name, without a word of stalled commits
	queries     int                  // of the application, that have succeeded
	sessions    []int
}

// startBusyClient uses Open if poolSize is negative, and otherwise New.
func startBusyClient(t *testing.T, p *semiSyncPair, name string, poolSize int) *busyClient {
	p.primary.exec(t, fmt.Sprintf("CREATE USER %s IDENTIFIED BY 'pw'", name))
	p.primary.exec(t, "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON pawl.* TO "+name)
	server := *p.primary.Server
	server.URL = fmt.Sprintf("mysql://%s:pw@%s/pawl", name, p.route.Addr)
	server.DSN = fmt.Sprintf("%s:pw@tcp(%s)/pawl", name, p.route.Addr)
	s := product{&server, sqllock.MySQL, name}

	c := &busyClient{name: name, renewed: make(map[string]time.Time)}
	if poolSize < 0 {
		c.driver = s.open(t)
	} else {
		c.db = s.pool(t, "")
		c.db.SetMaxOpenConns(poolSize)
		c.db.SetMaxIdleConns(100)
		c.driver = s.on(t, c.db, nil)
	}
	c.locks = pawl.New(c.driver).With(pawl.Options{Logger: slog.New(slog.DiscardHandler), OnEvent: c.observe})
	t.Cleanup(func() {
		c.driver.Close() // First, or the client would wait for its cleanups.
		for _, l := range slices.Concat(c.leases, c.short) {
			l.Unlock()
		}
		c.locks.Close()
	})
	c.short = c.lock(t, "short", time.Hour)
	mustAcquire(t, c.driver, "held", time.Hour)
	return c
}

// lock acquires more leases than there are sessions for renewals. Their TTLs differ, so they are renewed separately.
func (c *busyClient) lock(t *testing.T, prefix string, ttl time.Duration) (leases []*pawl.Lease) {
	for i := range 12 {
		locks := c.locks.With(pawl.Options{TTL: ttl + time.Duration(i)*300*time.Millisecond})
		l, err := locks.Mutex(fmt.Sprint(prefix, " ", i)).Lock(within(t, soon))
		check(t, err)
		leases = append(leases, l)
	}
	return leases
}

func (c *busyClient) observe(e pawl.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Op == pawl.Renewed && e.Err == nil {
		c.renewed[e.Name] = time.Now()
	}
}

func (c *busyClient) renewedSince(t time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(c.leases, func(l *pawl.Lease) bool { return c.renewed[l.Name()].Before(t) && l.Err() == nil })
}

// order locks a new name.
func (c *busyClient) order(ctx context.Context, name string) error {
	return c.locks.With(pawl.Options{Wait: 2 * time.Second}).Mutex(name).Do(ctx, func(context.Context) error { return nil })
}

// load makes calls until ctx ends.
func (c *busyClient) load(ctx context.Context, calls *sync.WaitGroup) {
	every := func(interval time.Duration, call func(i int)) {
		calls.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				calls.Go(func() { call(i) })
				time.Sleep(interval)
			}
		})
	}
	every(50*time.Millisecond, func(i int) {
		err := c.order(ctx, fmt.Sprint("order ", i))
		if err != nil && ctx.Err() == nil && !strings.Contains(err.Error(), "commits may be stalled") {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.unexplained = err
		}
	})
	every(time.Second, func(i int) {
		if i < len(c.short) {
			c.short[i].Unlock()
		}
	})
	every(time.Second, func(int) { c.order(ctx, "held") })
	every(200*time.Millisecond, func(i int) { c.locks.Inspect(ctx, fmt.Sprint("unused ", i)) })
	if c.db != nil {
		every(500*time.Millisecond, func(int) {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // Or it would keep a silent connection for good.
			defer cancel()
			if _, err := c.db.ExecContext(ctx, "SELECT 1"); err == nil {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.queries++
			}
		})
	}
}

func countSessions(t *testing.T, admin *sql.DB, user string) (n int) {
	t.Helper()
	check(t, admin.QueryRow("SELECT COUNT(*) FROM information_schema.processlist WHERE user = ?", user).Scan(&n))
	return n
}

// While the server's commits stall, a busy client has few sessions and says why its calls fail. However the fault ends, the
// leases survive and calls succeed again.
//
// It does not run in parallel, because its load would make other tests miss their timeouts.
func TestStalledCommits(t *testing.T) {
	var unlock func()
	for _, fault := range []struct {
		name       string
		begin, end func(*semiSyncPair)
		stalls     bool // the errors must name stalled commits
	}{
		{"commits of 4 s", func(p *semiSyncPair) { p.link.DelayIn(testkit.Up, 4*time.Second) },
			func(p *semiSyncPair) { p.link.DelayIn(testkit.Up, 0) }, true},
		{"total stall", (*semiSyncPair).stall, (*semiSyncPair).resume, true},
		{"stall and failover with silent connections", (*semiSyncPair).stall, (*semiSyncPair).failOver, true},
		{"stall and failover beside a live primary", (*semiSyncPair).stall,
			func(p *semiSyncPair) { p.route.Retarget(p.replica.Addr) }, true},
		{"silent connections and failover", func(p *semiSyncPair) { p.route.Block(testkit.Up, true) },
			func(p *semiSyncPair) {
				p.failOver()
				p.route.Block(testkit.Up, false)
			}, false},
		{"blocked reads", func(p *semiSyncPair) { unlock = p.lockTables(t, "opened", "unlimited", "small", "single") },
			func(*semiSyncPair) { unlock() }, false},
	} {
		t.Run(fault.name, func(t *testing.T) {
			p := startSemiSyncPair(t)
			admin := p.primary.DB()
			clients := []*busyClient{startBusyClient(t, p, "opened", -1), startBusyClient(t, p, "unlimited", 0),
				startBusyClient(t, p, "small", 3), startBusyClient(t, p, "single", 1)}
			p.awaitReplica(t, "clients")
			acquired := time.Now()
			for _, c := range clients {
				c.leases = c.lock(t, "lease", leaseTTL)
			}
			p.awaitReplica(t, "leases")

			var calls sync.WaitGroup
			defer calls.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			fault.begin(p)
			for _, c := range clients {
				c.load(ctx, &calls)
			}
			for time.Since(acquired) < faultDuration {
				time.Sleep(250 * time.Millisecond)
				for _, c := range clients {
					c.sessions = append(c.sessions, countSessions(t, admin, c.name))
				}
			}
			for _, c := range clients {
				c.checkFault(t, fault.stalls)
			}
			clients[3].checkClose(t)
			clients = clients[:3]

			fault.end(p)
			ended := time.Now()
			var recoveries sync.WaitGroup
			for _, c := range clients {
				recoveries.Go(func() { c.checkLeases(t, ended) })
				recoveries.Go(func() { c.checkService(t, ended) })
			}
			recoveries.Wait()
		})
	}
}

// lockTables blocks all statements on some tables, also reads.
func (p *semiSyncPair) lockTables(t *testing.T, tables ...string) (unlock func()) {
	conn, err := p.primary.DB().Conn(t.Context())
	if err == nil {
		_, err = conn.ExecContext(t.Context(), "LOCK TABLES "+strings.Join(tables, " WRITE, ")+" WRITE")
	}
	if err != nil {
		t.Error(err)
		return func() {}
	}
	return func() {
		conn.ExecContext(t.Context(), "UNLOCK TABLES")
		conn.Close()
	}
}

func (c *busyClient) checkFault(t *testing.T, stalls bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	most := slices.Max(c.sessions)
	t.Logf("%s: at most %d sessions, and %d at the end; %d queries of the application have succeeded", c.name, most,
		c.sessions[len(c.sessions)-1], c.queries)
	if most > maxSessions {
		t.Errorf("%s: %d sessions, want at most %d: %v", c.name, most, maxSessions, c.sessions)
	}
	if stalls && c.unexplained != nil {
		t.Errorf("%s: an error does not name stalled commits: %v", c.name, c.unexplained)
	}
}

// checkClose closes the driver during the fault.
func (c *busyClient) checkClose(t *testing.T) {
	began := time.Now()
	c.driver.Close()
	if took := time.Since(began); took > soon/2 {
		t.Errorf("%s: Close has taken %v", c.name, took)
	}
}

func (c *busyClient) checkLeases(t *testing.T, ended time.Time) {
	for !c.renewedSince(ended) { // A lease that is not renewed is lost after its TTL.
		time.Sleep(10 * time.Millisecond)
	}
	t.Logf("%s: the leases were renewed after %v", c.name, time.Since(ended).Round(time.Millisecond))
	for _, l := range c.leases {
		if l.Err() != nil {
			t.Errorf("%s: a lease was lost: %v", c.name, l.Err())
		}
	}
}

func (c *busyClient) checkService(t *testing.T, ended time.Time) {
	for i := 0; ; i++ {
		err := c.order(t.Context(), fmt.Sprint("later ", i))
		if err == nil {
			t.Logf("%s: a call succeeded after %v", c.name, time.Since(ended).Round(time.Millisecond))
			return
		}
		// Any error may come first: a release that reaches a live old primary finds no hold there.
		if time.Since(ended) > soon {
			t.Errorf("%s: after the fault: %v", c.name, err)
			return
		}
	}
}

// In neither case does a write take long, or lose its response.
func testHealthyServerIsNotBlamed(t *testing.T, s product) {
	if s.dialect != sqllock.MySQL {
		return
	}
	mustAcquire(t, s.open(t), "held", time.Hour)
	for name, call := range map[string]func(*sqllock.Driver){
		"a fast write and a slow read": func(d *sqllock.Driver) { try(t, d, "held") },
		"a List that is cancelled": func(d *sqllock.Driver) {
			for range d.List(within(t, dbconn.MinSilence/5), "") {
			}
		},
	} {
		var slowReads atomic.Bool
		proxy := testkit.StartProxy(t, s.Addr)
		proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
			if w == testkit.Up && slowReads.Load() && strings.Contains(string(data), "*/ SELECT") {
				time.Sleep(dbconn.MinSilence)
			}
			return testkit.Pass
		})
		d := s.through(proxy).open(t)
		slowReads.Store(true)
		call(d)
		_, err := d.Inspect(within(t, dbconn.MinSilence/5), "held")
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, sessions.ErrStalled) {
			t.Errorf("after %s: got %v, want a timeout that blames no commit", name, err)
		}
	}
}
