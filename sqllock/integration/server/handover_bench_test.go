package server_test

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// startWaiter starts a process that runs waitProcess with a pool of that many connections.
func (s product) startWaiter(t testing.TB, connections int) *testkit.Peer {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "PAWL_ROLE=wait", "PAWL_DRIVER="+s.Driver, "PAWL_DSN="+s.DSN, "PAWL_TABLE="+s.table,
		fmt.Sprint("PAWL_DIALECT=", uint8(s.dialect)), fmt.Sprint("PAWL_CONNECTIONS=", connections))
	p := testkit.StartPeer(t, cmd, 2*soon)
	t.Cleanup(func() { p.Close() }) // Let it release, so that the next benchmark finds the name free.
	return p
}

// waitProcess reads names. For each it prints how it waits once it is queued, when it has acquired, and that it has
// released.
func waitProcess() error {
	ctx := context.Background()
	db, err := sql.Open(os.Getenv("PAWL_DRIVER"), os.Getenv("PAWL_DSN"))
	if err != nil {
		return err
	}
	defer db.Close()
	connections, err := strconv.Atoi(os.Getenv("PAWL_CONNECTIONS"))
	if err != nil {
		return err
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	dialect, err := strconv.Atoi(os.Getenv("PAWL_DIALECT"))
	if err != nil {
		return err
	}
	d := sqllock.New(db, sqllock.Dialect(dialect), &sqllock.Options{Table: os.Getenv("PAWL_TABLE")})
	defer d.Close()
	for names := bufio.NewScanner(os.Stdin); names.Scan(); {
		c, err := enter(ctx, d, names.Text(), time.Minute, true)
		if err != nil {
			return err
		}
		if _, err := c.place.Try(ctx, 1); err == nil {
			return fmt.Errorf("%q should have been held", names.Text())
		}
		for strings.Contains(d.Waiting(), "nobody waits") || d.Waiting() == "polling" &&
			dialect == int(sqllock.PostgreSQL) {
			time.Sleep(time.Millisecond)
		}
		fmt.Println(d.Waiting())
		<-c.signals
		if err := c.get(ctx); err != nil {
			return err
		}
		fmt.Println(int64(driver.Now()))
		if err := d.Release(ctx, c.Hold, driver.End{}); err != nil {
			return err
		}
		fmt.Println("released")
	}
	return nil
}

// BenchmarkHandover measures the time from a Release to the grant in a waiting process, for each way of waiting, and
// the cost of idle waiting. For comparison it measures one bare statement with its commit, and a handover of the
// server's own session lock.
func BenchmarkHandover(b *testing.B) {
	both(b, func(b *testing.B, s product) {
		for _, connections := range []int{10, 2} {
			if s.dialect == sqllock.MySQL && connections == 2 {
				continue // it polls in any case
			}
			b.Run(fmt.Sprintf("pool-of-%d", connections), func(b *testing.B) { s.handOver(b, connections) })
		}
	})
}

func (s product) handOver(b *testing.B, connections int) {
	s.table = fmt.Sprint("pool", connections)
	d := s.open(b)
	db := s.DB()
	db.SetMaxOpenConns(1)
	s.exec(b, "CREATE TABLE IF NOT EXISTS bare (k INT PRIMARY KEY, n INT)")
	s.exec(b, "DELETE FROM bare")
	s.exec(b, "INSERT INTO bare VALUES (1, 0)")
	w := s.startWaiter(b, connections)
	ring := s.serverLockDelay(b)
	var bare, passed, slept, rung []time.Duration
	way := ""
	for i := range b.N + 10 {
		a := mustAcquire(b, d, "x", time.Minute)
		w.Send("x")
		way = w.Receive()
		rest := 20 * time.Millisecond
		if i%10 == 9 {
			rest = 500 * time.Millisecond
		}
		time.Sleep(rest)
		begun := time.Now()
		if _, err := db.Exec("UPDATE bare SET n = n + 1 WHERE k = 1"); err != nil {
			b.Fatal(err)
		}
		if i%10 != 9 {
			bare = append(bare, time.Since(begun))
		}
		time.Sleep(rest)
		released := driver.Now()
		mustRelease(b, d, a)
		at, err := strconv.ParseInt(w.Receive(), 10, 64)
		if err != nil {
			b.Fatal(err)
		}
		if took := driver.Instant(at).Sub(released); i%10 == 9 {
			slept = append(slept, took)
		} else {
			passed = append(passed, took)
		}
		w.Receive() // it has released
		rung = append(rung, ring())
	}
	a := mustAcquire(b, d, "x", time.Minute)
	w.Send("x")
	w.Receive()
	time.Sleep(3 * time.Second)
	b.ReportMetric(s.rate(b, 4*time.Second), "idle-statements/s")
	mustRelease(b, d, a)
	b.Log(way)
	b.ReportMetric(float64(median(bare).Microseconds()), "bare-µs")
	b.ReportMetric(float64(median(passed).Microseconds()), "handover-µs")
	b.ReportMetric(float64(median(slept).Microseconds()), "after-500ms-µs")
	b.ReportMetric(float64(median(rung).Microseconds()), "server-lock-µs")
	b.ReportMetric(float64(median(passed))/float64(median(bare)), "×bare")
	b.ReportMetric(0, "ns/op")
}

// serverLockDelay returns a function that measures one handover of the server's session lock.
func (s product) serverLockDelay(b *testing.B) func() time.Duration {
	ctx := context.Background()
	db := s.pool(b, "") // which ends with this measurement, and the locks with it
	var conns [2]*sql.Conn
	for i := range conns {
		c, err := db.Conn(ctx)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { c.Close() })
		conns[i] = c
	}
	get, put := "SELECT GET_LOCK('bell', 10)", "DO RELEASE_LOCK('bell')"
	if s.dialect == sqllock.PostgreSQL {
		get, put = "SELECT pg_advisory_lock(8)", "SELECT pg_advisory_unlock(8)"
	}
	must := func(c *sql.Conn, statement string) {
		if _, err := c.ExecContext(ctx, statement); err != nil {
			b.Error(err)
		}
	}
	must(conns[0], get)
	return func() time.Duration {
		heard := make(chan time.Time, 1)
		go func() {
			must(conns[1], get)
			heard <- time.Now()
		}()
		time.Sleep(5 * time.Millisecond)
		begun := time.Now()
		must(conns[0], put)
		took := (<-heard).Sub(begun)
		conns[0], conns[1] = conns[1], conns[0]
		return took
	}
}
