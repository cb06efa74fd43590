package main

import (
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file tests replicas in processes of their own, on real servers.

var databases = map[string]func(t *testing.T) config{
	"MariaDB": func(t *testing.T) config {
		return config{db: sqltest.StartMariaDB(t).URL, redis: redistest.Start(t).URL}
	},
	"PostgreSQL": func(t *testing.T) config { return config{db: sqltest.StartPostgres(t).URL} },
	"SQLite":     func(t *testing.T) config { return config{dir: t.TempDir()} },
}

// The log has the figures of a sale without faults:
//
//	go test ./examples/shop -run TestWholeShop/MariaDB -v
func TestWholeShop(t *testing.T) {
	t.Parallel()
	for name, configure := range databases {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, 3, configure(t))
			start := time.Now()
			visits := c.crowd("buyer", 3000)
			took := time.Since(start)
			c.wantExactSale(visits)

			var winners []string
			var refusals []time.Duration
			for _, v := range visits {
				if v.response == soldOut {
					refusals = append(refusals, v.took)
				} else {
					winners = append(winners, v.buyer)
				}
			}
			slices.Sort(refusals)
			t.Logf(`the sale took %v, and the median "sold out" %v`, took, refusals[len(refusals)/2])

			// Each cancellation reopens another replica. IDs that differ only in case are different.
			for i, buyer := range []string{"ann", "Ann", "ANN"} {
				c.want(i, "PUT /orders/"+buyer, soldOut)
				c.want(i+1, "DELETE /orders/"+winners[i], ordered(winners[i], cancelled))
				c.want(i+2, "DELETE /orders/"+winners[i], ordered(winners[i], cancelled))
				c.want(i, "PUT /orders/"+buyer, ordered(buyer, unpaid))
				c.want(i+1, "PUT /orders/"+buyer, ordered(buyer, unpaid))
			}

			var callbacks sync.WaitGroup
			for i := range 3 {
				callbacks.Go(func() { c.want(i, "POST /payments?id=p1&buyer=ann", booked("p1", "ann", accepted)) })
			}
			callbacks.Wait()

			execute(t, c.db, "UPDATE orders SET pay_by = pay_by - 16*60 WHERE buyer IN ('ann', 'Ann')")
			if err := c.shop.cancelUnpaid(t.Context()); err != nil {
				t.Error(err)
			}
			c.want(0, "GET /stock", `200 {"left":1}`)
			c.want(1, "POST /payments?id=P1&buyer=Ann", booked("P1", "Ann", refundDue))
			if n := number(t, c.db, "SELECT COUNT(*) FROM payments"); n != 2 {
				t.Errorf("VIOLATION: %d payments were booked, want 2", n)
			}
		})
	}
}

func TestDirectoryWithSpecialCharacters(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a b?c#%41")
	startCluster(t, 1, config{dir: dir})
	if _, err := os.Stat(filepath.Join(dir, "shop.db")); err != nil {
		t.Error(err)
	}
}

func TestReplicaRunsTheJob(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0, config{dir: t.TempDir()})
	if err := c.shop.createTables(t.Context()); err != nil {
		t.Fatal(err)
	}
	execute(t, c.db, "INSERT INTO orders VALUES ('ann', 'unpaid', 0); UPDATE stock SET n = 0")

	launch(t, config{addr: freeAddr(t), dir: c.cfg.dir}) // A new job begins with the current tick.
	testkit.Eventually(t, "the restock", func() bool { return number(t, c.db, "SELECT n FROM stock") == 1 })
}

func TestReplicaStopsIfItsJobFails(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0, config{dir: t.TempDir()})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c.shop.locks.Close()

	testkit.Returns(t, "serve", func() { err = c.shop.serve(t.Context(), listener) })
	if !errors.Is(err, pawl.ErrClosed) {
		t.Errorf("serve returned %v, want the job's error", err)
	}
}

// stages stops the sale at given levels of the stock: a trigger makes the holder of the lock wait inside its transaction.
type stages struct {
	*cluster
	waiting string // counts the sessions that wait in the trigger
	blocks  map[int]*sql.Tx
}

func (c *cluster) stopAt(server *sqltest.Server, levels ...int) *stages {
	db := server.DB() // without the shop's limit for idle transactions
	s := &stages{cluster: c, blocks: make(map[int]*sql.Tx)}
	execute(c.T, db, "CREATE TABLE stages (n INTEGER PRIMARY KEY, passed INTEGER NOT NULL)")
	const pass = "UPDATE stages SET passed = passed + 1 WHERE n = OLD.n"
	if server.Driver == "mysql" {
		execute(c.T, db, "CREATE TRIGGER stage BEFORE UPDATE ON stock FOR EACH ROW "+pass)
		s.waiting = "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE 'UPDATE stages%'"
	} else {
		execute(c.T, db, "CREATE FUNCTION stage() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN "+pass+"; RETURN NEW; END'")
		execute(c.T, db, "CREATE TRIGGER stage BEFORE UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION stage()")
		s.waiting = "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'UPDATE stock%'"
	}

	for _, n := range levels {
		execute(c.T, db, fmt.Sprintf("INSERT INTO stages VALUES (%d, 0)", n))
		tx, err := db.BeginTx(c.Context(), nil)
		if err == nil {
			_, err = tx.Exec(fmt.Sprint("UPDATE stages SET passed = 1 WHERE n = ", n))
		}
		if err != nil {
			c.Fatal(err)
		}
		s.blocks[n] = tx
	}
	return s
}

// at waits until n phones are left, passes the holder to fault, and then lets the holder's statement go on.
func (s *stages) at(n int, fault func(holder int)) {
	holder := -1
	testkit.Eventually(s.T, fmt.Sprint("the holder with ", n, " phones left"), func() bool {
		if number(s.T, s.db, "SELECT n FROM stock") == n && number(s.T, s.db, s.waiting) > 0 {
			holder = s.holder()
		}
		return holder >= 0
	})
	fault(holder)
	if err := s.blocks[n].Rollback(); err != nil {
		s.Fatal(err)
	}
}

// sellThroughFaults has each fault hit a holder inside its transaction.
func (c *cluster) sellThroughFaults(server *sqltest.Server, lastFault func()) {
	s := c.stopAt(server, 80, 60, 40, 20)
	visits := make(chan []visit, 1)
	go func() { visits <- c.crowd("buyer", 3000) }()

	s.at(80, c.restart)

	var frozen *replica
	s.at(60, func(holder int) {
		frozen = c.replicas[holder]
		if err := frozen.Stop(); err != nil {
			c.Fatal(err)
		}
	})
	s.at(40, func(int) { frozen.Cont() }) // The others have sold 20 more, so its lease has expired.

	s.at(20, func(int) { lastFault() })
	c.wantExactSale(<-visits)
}

func TestFaultsOnMariaDB(t *testing.T) {
	t.Parallel()
	server, redis := sqltest.StartMariaDB(t), redistest.Start(t)
	c := startCluster(t, 3, config{db: server.URL, redis: redis.URL})
	c.sellThroughFaults(server, redis.Restart)

	lockRequests := func() (n int) {
		for _, m := range regexp.MustCompile(`cmdstat_(\S+):calls=(\d+)`).FindAllStringSubmatch(redis.Do("INFO", "commandstats"), -1) {
			if calls, _ := strconv.Atoi(m[2]); m[1] != "info" && m[1] != "ping" && m[1] != "hello" && !strings.HasPrefix(m[1], "client") {
				n += calls
			}
		}
		return n
	}
	status := func(names ...string) (sum int) {
		for _, name := range names {
			var n int
			if err := c.db.QueryRow("SHOW GLOBAL STATUS LIKE '"+name+"'").Scan(&name, &n); err != nil {
				t.Fatal(err)
			}
			sum += n
		}
		return sum
	}
	transactions := func() int { return status("Com_begin", "Com_insert", "Com_update") }
	if lockRequests() == 0 || transactions() < 100 {
		t.Fatal("the counters have missed the sale")
	}

	// A round may include a tick of the job, or a reconnection to Redis. What the buyers cause would be in every round.
	for round := 1; ; round++ {
		start := time.Now()
		requests, begun, reads := lockRequests(), transactions(), status("Com_select")
		visits := c.crowd("buyer", 1500) // The winners are among them.
		requests, begun, reads = lockRequests()-requests, transactions()-begun, status("Com_select")-reads
		scheduledReads := 3 * int(time.Since(start)/readEvery+2)
		c.wantExactSale(visits)

		counts := fmt.Sprintf("1500 buyers caused %d lock requests and %d transactions, with %d reads", requests, begun, reads)
		if requests == 0 && begun == 0 && reads <= scheduledReads {
			t.Logf("round %d: %s", round, counts)
			return
		}
		if round == 10 {
			t.Fatalf("%s, want none, and at most %d reads", counts, scheduledReads)
		}
	}
}

func TestFaultsOnPostgreSQL(t *testing.T) {
	t.Parallel()
	server := sqltest.StartPostgres(t)
	c := startCluster(t, 3, config{db: server.URL, redis: redistest.Start(t).URL})
	c.sellThroughFaults(server, func() {
		execute(t, c.db, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE 'UPDATE stock%'")
	})
}

func TestKillOnSQLite(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, config{dir: t.TempDir()})
	c.want(0, "PUT /orders/buyer0", ordered("buyer0", unpaid))
	writer, err := c.db.Begin() // The holder waits for it.
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Rollback()
	visits := make(chan []visit, 1)
	go func() { visits <- c.crowd("buyer", 600) }()

	holder := -1
	testkit.Eventually(t, "a holder", func() bool {
		holder = c.holder()
		return holder >= 0
	})
	c.restart(holder)
	writer.Rollback()
	c.wantExactSale(<-visits)
}

// A replica does not get the response to its commit, and the shop is sold out before the buyer repeats the request.
func TestUnknownOutcomeOnPostgreSQL(t *testing.T) {
	t.Parallel()
	server := sqltest.StartPostgres(t)
	proxy := testkit.StartProxy(t, server.Addr)
	var armed atomic.Bool
	proxy.Watch(nil, func(_ *testkit.Link, direction testkit.Direction, data []byte) testkit.Action {
		if direction == testkit.Down && strings.Contains(string(data), "COMMIT\x00") && armed.Swap(false) {
			return testkit.Cut
		}
		return testkit.Pass
	})
	url := strings.Replace(server.URL, server.Addr, proxy.Addr, 1)
	c := startCluster(t, 2, config{db: url, redis: redistest.Start(t).URL})
	c.want(0, "PUT /orders/ann", ordered("ann", unpaid))
	execute(t, c.db, "UPDATE stock SET n = 2")

	armed.Store(true)
	if got, want := c.send(0, "PUT /orders/bob"), `503 {"error":"the outcome is unknown: repeat the request"}`; got != want {
		t.Errorf("the buyer got %s, want %s", got, want)
	}
	c.want(1, "PUT /orders/eve", ordered("eve", unpaid))
	c.want(1, "PUT /orders/joe", soldOut)
	c.want(1, "PUT /orders/bob", ordered("bob", unpaid))
}

// The request waits for the lock at the signal, and later for a snapshot.
func TestShutdownLetsARequestFinish(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, config{dir: t.TempDir(), redis: redistest.Start(t).URL})
	other, err := c.shop.locks.Mutex("stock:phone").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer other.Unlock()
	response := make(chan string, 1)
	go func() { response <- c.send(0, "PUT /orders/ann") }()
	testkit.Eventually(t, "the waiter", func() bool {
		info, err := c.shop.locks.Inspect(t.Context(), "stock:phone")
		return err == nil && info.Waiters > 0
	})

	r := c.replicas[0]
	r.cmd.Process.Signal(syscall.SIGTERM)
	testkit.Eventually(t, "the end of the listener", func() bool {
		conn, err := net.Dial("tcp", r.addr)
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
	execute(t, c.db, "INSERT INTO orders VALUES ('ann', 'paid', 0); UPDATE stock SET n = 0")

	if got, want := <-response, ordered("ann", paid); got != want {
		t.Errorf("the buyer got %s, want %s", got, want)
	}
	if code := r.exitCode(t); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

func TestBadFlagsShowNoPassword(t *testing.T) {
	t.Parallel()
	down := freeAddr(t)
	_, port, _ := net.SplitHostPort(down)
	for _, test := range []struct{ db, redis, want string }{
		{db: "mysql://shop:hunter2@" + down + "/shop", want: "refused"},
		{db: "postgres://shop:hunter2@" + down + "/shop", want: "refused"},
		{db: "mysql://shop:hunter2@" + down + "/shop", redis: redistest.Start(t).URL, want: "create the tables"},
		{db: "postgres://shop:hunter2@" + down + "/shop", redis: redistest.Start(t).URL, want: "create the tables"},
		{redis: "redis://:hunter2@" + down, want: "open the locks"},
		{db: "shop:hunter2@tcp(" + down + ")/shop", want: "-db must be"},
		{db: "oracle://shop:hunter2@" + down + "/shop", want: "-db must be"},
		{db: "postgres://shop:hunter2%@" + down + "/shop", want: "-db must be"},
		{db: "postgres://127.0.0.1:" + port + "/hunter2@" + down + "/shop", want: "-db must be"},
		{db: "postgres://shop@" + down + "/shop?password=hunter2&sslmode=bad", want: "-db must be"},
		{db: "mysql://shop:hunter2@" + down + "/shop?timeout=bad", want: "-db must be"},
	} {
		r := launch(t, config{addr: freeAddr(t), dir: t.TempDir(), db: test.db, redis: test.redis})
		if code, out := r.exitCode(t), r.Output(); code != 1 || strings.Contains(out, "hunter2") || !strings.Contains(out, test.want) {
			t.Errorf("%+v: exit code %d with the output %q", test, code, out)
		}
	}
}
