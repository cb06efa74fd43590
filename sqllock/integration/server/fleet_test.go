package server_test

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// This file tests how many of a server's connections the pools of Open use.

// withParameter returns the product with one more parameter in its URL.
func (s product) withParameter(parameter string) product {
	server := *s.Server
	if strings.Contains(s.URL, "?") {
		server.URL += "&" + parameter
	} else {
		server.URL += "?" + parameter
	}
	s.Server = &server
	return s
}

// sessionsOf returns a function that counts the sessions of a user, on a connection that it keeps.
func (s product) sessionsOf(t *testing.T, user string) func() int {
	query := "SELECT COUNT(*) FROM pg_stat_activity WHERE usename = '" + user + "'"
	if s.dialect == sqllock.MySQL {
		query = "SELECT COUNT(*) FROM information_schema.processlist WHERE user = '" + user + "'"
	}
	db := s.pool(t, "")
	check(t, db.Ping())
	return func() (n int) {
		check(t, db.QueryRow(query).Scan(&n))
		return n
	}
}

// withUser creates a user who may create and use tables, and has at most limit connections.
func (s product) withUser(t *testing.T, user string, limit int) product {
	if s.dialect == sqllock.MySQL {
		s.exec(t, fmt.Sprintf("CREATE USER %s IDENTIFIED BY '%s' WITH MAX_USER_CONNECTIONS %d", user, s.secrets()[0], limit))
		s.exec(t, "GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON pawl.* TO "+user)
	} else {
		s.exec(t, fmt.Sprintf("CREATE USER %s PASSWORD '%s' CONNECTION LIMIT %d", user, s.secrets()[0], limit))
		s.exec(t, "GRANT CREATE ON SCHEMA public TO "+user)
	}
	return s.as(user)
}

// oneTick is a plan with a single tick.
type oneTick time.Time

func (at oneTick) Next(t time.Time) time.Time {
	if t.Before(time.Time(at)) {
		return time.Time(at)
	}
	return time.Time(at).AddDate(t.Year()-time.Time(at).Year()+1, 0, 0)
}

func TestFleetLeavesTheServerToItsApplication(t *testing.T) {
	t.Run("PostgreSQL", func(t *testing.T) { testFleet(t, postgres(t, "-c", "max_connections=100"), 100) })
	t.Run("MariaDB", func(t *testing.T) { testFleet(t, mariadb(t, "--max-connections=151"), 151) })
}

// A tick of 1,000 jobs needs two processors to itself, so the default is smaller. The pools grow to their limit with either.
var fleetJobs = flag.Int("jobs", 100, "how many schedules each client of TestFleetLeavesTheServerToItsApplication has")

// testFleet runs ten clients through a tick of all their jobs.
func testFleet(t *testing.T, admin product, maxConnections int) {
	const clients = 10
	jobs := *fleetJobs
	s, sessions := admin.withUser(t, "app", 1000), admin.sessionsOf(t, "app")
	testkit.CaptureDefaultLog(t, "") // On a small machine, thousands of requests time out and are retried.
	ctx, stop := context.WithCancel(t.Context())
	var nodes sync.WaitGroup
	defer nodes.Wait()
	defer stop()

	runs := make([]atomic.Int32, jobs)
	var done atomic.Int64
	var leases []*pawl.Lease
	tick := oneTick(time.Now().Add(10 * time.Second).Truncate(time.Second))
	for client := range clients {
		locks := pawl.New(s.open(t))
		nodes.Go(func() {
			<-ctx.Done()
			locks.Close()
		})
		lease, err := locks.Mutex(fmt.Sprint("held ", client)).Lock(ctx)
		check(t, err)
		leases = append(leases, lease)

		for job := range jobs {
			nodes.Go(func() {
				err := locks.ScheduleOn(fmt.Sprint("bill ", job), tick).Run(ctx, func(context.Context) error {
					if n := runs[job].Add(1); n == 1 {
						done.Add(1)
					}
					return nil
				})
				if ctx.Err() == nil {
					t.Errorf("the job %d has ended: %v", job, err)
				}
			})
		}
	}

	most := 0
	for end := time.Now().Add(3 * time.Minute); done.Load() < int64(jobs); time.Sleep(250 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("only %d of %d jobs have run", done.Load(), jobs)
		}
		most = max(most, sessions())
		s.wantRoomForApplicationAndDoctor(t)
	}

	t.Logf("the fleet has had at most %d sessions, and the tick has taken %v", most, time.Since(time.Time(tick)))
	if most > maxConnections*55/100 { // Besides the fleet's, a few sessions of the checks above may still be ending.
		t.Errorf("the fleet has had %d of the server's %d connections", most, maxConnections)
	}
	for job := range runs {
		if n := runs[job].Load(); n != 1 {
			t.Errorf("the job %d has run %d times", job, n) // A second run follows a lease that was lost.
		}
	}
	for _, lease := range leases {
		check(t, lease.Err())
	}
}

func (s product) wantRoomForApplicationAndDoctor(t *testing.T) {
	db, err := sql.Open(s.Driver, s.DSN)
	check(t, err)
	defer db.Close()
	if err := db.PingContext(t.Context()); err != nil {
		t.Fatalf("the application cannot connect: %v", err)
	}
	db.Close()

	d, err := sqllock.OpenExisting(s.URL, nil)
	check(t, err)
	defer d.Close()
	examine(t, d).want(t, "tables", driver.Fine, "the tables exist")
}

// burst acquires and releases new names from many goroutines, until the returned function is called.
func burst(t *testing.T, d *sqllock.Driver) (stop func()) {
	var callers sync.WaitGroup
	var over atomic.Bool
	for caller := range 256 {
		callers.Go(func() {
			for i := 0; !over.Load(); i++ {
				c, err := acquire(context.Background(), d, fmt.Sprint("burst ", caller, " ", i), soon)
				if err == nil {
					err = d.Release(context.Background(), c.Hold, driver.End{})
				}
				if err != nil {
					t.Errorf("in a burst: %v", err)
					return
				}
			}
		})
	}
	stop = func() {
		over.Store(true)
		callers.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func TestPoolOfOpen(t *testing.T) {
	on(t, func(t *testing.T, admin product) {
		t.Run("grows on a large server", func(t *testing.T) {
			s, sessions := admin.withUser(t, "large", 100), admin.sessionsOf(t, "large")
			s.table = "large"
			burst(t, s.open(t))
			eventually(t, "the pool has grown", func() bool { return sessions() >= 12 })
		})

		t.Run("renews in a burst, and shrinks after it", func(t *testing.T) {
			s, sessions := admin.withUser(t, "usual", 100), admin.sessionsOf(t, "usual")
			s.table = "usual"
			d := s.withParameter("pool_max_conns=5").open(t) // the smallest default
			held := mustAcquire(t, d, "held", 3*time.Second)

			stop, most := burst(t, d), 0
			for range 40 {
				check(t, renew(t, d, held))
				most = max(most, sessions())
				time.Sleep(100 * time.Millisecond)
			}
			stop()
			if most < 3 || most > 5 {
				t.Errorf("the burst has used %d connections, want 3 to 5", most)
			}

			mustRelease(t, d, held)
			eventually(t, "the pool keeps two connections", func() bool { return sessions() == 2 })
		})

		t.Run("has the size in its URL", func(t *testing.T) {
			s, sessions := admin.withUser(t, "sized", 100), admin.sessionsOf(t, "sized")
			s.table = "sized"
			burst(t, s.withParameter("pool_max_conns=9").open(t))
			eventually(t, "the pool has grown", func() bool { return sessions() >= 8 })
			for range 10 {
				if n := sessions(); n > 9 {
					t.Fatalf("the pool has %d connections", n)
				}
				time.Sleep(50 * time.Millisecond)
			}

			for _, size := range []string{"0", "many"} {
				_, err := sqllock.Open(t.Context(), s.withParameter("pool_max_conns="+size).URL, nil)
				testkit.WantClass(t, "a size of "+size, err, driver.ErrInvalid, "pool_max_conns")
			}
		})

		t.Run("shrinks on a full server", func(t *testing.T) {
			s, sessions := admin.withUser(t, "limited", 6), admin.sessionsOf(t, "limited")
			s.table = "limited"
			d := s.withParameter("pool_max_conns=20").open(t)
			held := mustAcquire(t, d, "held", time.Minute)

			burst(t, d)
			time.Sleep(time.Second)
			eventually(t, "the pool has left connections to others", func() bool { return sessions() <= 3 })
			check(t, renew(t, d, held))
		})
	})
}
