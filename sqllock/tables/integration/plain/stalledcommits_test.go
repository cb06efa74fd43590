package plain_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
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
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// The server waits for a semi-synchronous replica that it does not have. It keeps the session of each commit meanwhile.
func TestStalledCommitsLeaveFewSessions(t *testing.T) {
	t.Parallel()
	args, stall := []string{"--rpl-semi-sync-master-timeout=3600000"}, "SET GLOBAL rpl_semi_sync_master_enabled = "
	if sqltest.UsesMySQL() {
		args = []string{"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=3600000"}
		stall = "SET GLOBAL rpl_semi_sync_source_enabled = "
	}
	server := sqltest.StartMariaDB(t, append(args, "--server-id=1", "--log-bin=binlog", "--max-connections=500")...)
	db := rowtest.Database{Server: server, Name: "MariaDB", Dialect: sqllock.MySQL, URL: server.URL, DB: server.DB()}
	layout := tables.Plain{Table: "locks", Tokens: "lock_tokens"}
	db.Create(t, layout)
	locks := pawl.New(rowtest.Open(t, server.URL, layout)).With(pawl.Options{Wait: 2 * time.Second})
	defer locks.Close()
	lease, err := locks.Mutex("held").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lease.Unlock()
	admin := server.DB()
	exec := func(statement string) {
		if _, err := admin.Exec(statement); err != nil {
			t.Fatal(err)
		}
	}
	order := func(i int) error {
		return locks.Mutex(fmt.Sprint("order:", i)).Do(t.Context(), func(context.Context) error { return nil })
	}

	exec(stall + "1")
	var calls sync.WaitGroup
	var explained atomic.Bool
	for i := range 120 {
		calls.Go(func() {
			if strings.Contains(fmt.Sprint(order(i)), "commits may be stalled") {
				explained.Store(true)
			}
		})
		time.Sleep(100 * time.Millisecond)
	}
	calls.Wait()
	var sessions int
	err = admin.QueryRow("SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'pawl'").Scan(&sessions)
	if err != nil || sessions > 40 || !explained.Load() {
		t.Errorf("%d sessions, want at most 40 (%v); an error names the stall: %t", sessions, err, explained.Load())
	}
	if info, err := locks.Inspect(t.Context(), "held"); err != nil || len(info.Holders) != 1 {
		t.Errorf("Inspect during the stall: %+v, %v", info, err)
	}

	exec(stall + "0")
	testkit.MustRenew(t, lease)
	testkit.Retry(t, testkit.Timeout, "a call after the stall", func() error { return order(-1) })
}

// interruptAt returns a driver and its pool. A statement that contains a word gets no response, and onDrop is called for it.
func interruptAt(t *testing.T, db rowtest.Database, onDrop func(), words ...string) (*tables.Driver, *sql.DB) {
	proxy := testkit.StartProxy(t, db.Server.Addr)
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		for _, word := range words {
			if w == testkit.Up && strings.Contains(string(data), word) {
				onDrop()
				return testkit.Drop
			}
		}
		return testkit.Pass
	})
	pool, err := sqllock.OpenDB(strings.Replace(db.URL, db.Server.Addr, proxy.Addr, 1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pool.Close() })
	return onPool(t, db, pool, tables.Plain{Table: "interrupted"}), pool
}

// The first caller leaves during its transaction, and the second while it checks whether that has ended.
func testCancelledCallersLeaveThePoolOpen(t *testing.T, db rowtest.Database) {
	const conns = 10
	leave := make(chan context.CancelFunc, 1)
	d, pool := interruptAt(t, db, func() { (<-leave)() }, "START TRANSACTION", "PROCESSLIST")
	pool.SetMaxIdleConns(conns)
	var open []*sql.Conn
	for range conns {
		c, err := pool.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, c)
	}
	for _, c := range open {
		c.Close()
	}
	for range 2 {
		ctx, cancel := context.WithCancel(t.Context())
		leave <- cancel
		if err := rowtest.Try(ctx, d, holdOf("x")); !errors.Is(err, context.Canceled) {
			t.Fatalf("the call was not cancelled: %v", err)
		}
		time.Sleep(dbconn.MinSilence) // From then on, the orphaned session holds back its row.
	}
	if idle := pool.Stats().Idle; idle < conns-2 {
		t.Errorf("two cancelled calls have left %d of the application's %d idle connections", idle, conns)
	}
}

func testShortDeadlineBlamesNoCommit(t *testing.T, db rowtest.Database) {
	var reached atomic.Bool
	d, _ := interruptAt(t, db, func() { reached.Store(true) }, "START TRANSACTION")
	ctx, cancel := context.WithTimeout(t.Context(), dbconn.MinSilence/2)
	defer cancel()
	err := rowtest.Try(ctx, d, holdOf("x"))
	if !reached.Load() || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, sessions.ErrStalled) {
		t.Errorf("got %v, want a timeout in the transaction that blames no commit", err)
	}
}
