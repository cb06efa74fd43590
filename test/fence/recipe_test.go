package fence_test

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// sellOnce is record.OnceFenced with the shorter limit of "Idle transactions" in docs/reference/fencing.md.
func sellOnce(ctx context.Context, locks *pawl.Client, db *sql.DB, item, requestID string,
	insertOrder func(context.Context, *sql.Tx) (int64, error)) error {
	_, err := record.OnceFencedIn(ctx, sqltx.Std(db), record.Table{}, fence.Table{Idle: 10 * time.Second},
		locks.Mutex("stock:"+item), "order:"+requestID, 24*time.Hour, insertOrder)
	return err
}

// buyOne sends the same request for an item each time it is called. Its locks are at url.
func buyOne(ctx context.Context, driver, dsn, url, item string) error {
	db, err := sql.Open(driver, dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	dialect, err := sqltx.Find(ctx, sqltx.Std(db))
	if err != nil {
		return err
	}
	backend, err := sqllock.Open(ctx, url, nil)
	if err != nil {
		return err
	}
	locks := pawl.New(backend).With(pawl.Options{TTL: 5 * time.Second})
	defer locks.Close()
	return sellOnce(ctx, locks, db, item, item, func(ctx context.Context, tx *sql.Tx) (int64, error) {
		_, err := tx.ExecContext(ctx, dialect.Place("UPDATE stock SET n = n - 1 WHERE item = $1"), item)
		return 1, err
	})
}

// buyer is a process that calls buyOne when it has read a line, and prints the result.
func buyer(driver, dsn, url, item string) {
	fmt.Scanln()
	fmt.Println("result:", buyOne(context.Background(), driver, dsn, url, item))
}

// A process is paused after each statement that locks a row, and its request is repeated elsewhere. The parameters
// default_query_exec_mode and interpolateParams make each statement one request, so that a proxy can recognize it.
func TestPausedHolderDoesNotBlockTheRecipe(t *testing.T) {
	t.Parallel()
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		openPostgres(t).pausedInRecipe(t, "&default_query_exec_mode=exec")
	})
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		limit := "idle_write_transaction_timeout=10"
		if sqltest.UsesMySQL() {
			limit = "wait_timeout=10"
		}
		openMariaDB(t).pausedInRecipe(t, "?interpolateParams=true&"+limit)
	})
}

func (d *database) pausedInRecipe(t *testing.T, params string) {
	dsn := d.server.DSN + params
	records, _ := d.Dialect.Table("pawl_once")
	marks, _ := d.Dialect.Table("pawl_fence")
	holders := map[string]*testkit.Peer{}
	for item, statement := range map[string]string{"claim": "INTO " + marks, "work": "UPDATE stock", "record": "INTO " + records} {
		d.exec(t, "INSERT INTO stock VALUES (?, 10)", item)
		// The first statement of a claim on MySQL locks an existing row without changing it.
		err := d.claimed(t.Context(), sql.LevelDefault, "stock:"+item, hold("earlier", 1), false, func(*sql.Tx) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		holders[item] = d.pauseBuyerAt(t, statement, dsn, item)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for item, holder := range holders {
		if err := buyOne(ctx, d.server.Driver, dsn, d.server.URL, item); err != nil {
			t.Fatalf("beside a holder that is paused after its %s: %v", item, err)
		}
		holder.Signal(syscall.SIGCONT)
		t.Log(holder.ExpectPrefix("result:"))
		if n := d.stock(t, item); n != 9 {
			t.Errorf("VIOLATION: after a pause at the %s, one request has left %d of 10", item, n)
		}
	}
}

// pauseBuyerAt starts a buyer, and pauses it when it has sent a statement that contains text.
func (d *database) pauseBuyerAt(t *testing.T, text, dsn, item string) *testkit.Peer {
	proxy := testkit.StartProxy(t, d.server.Addr)
	dsn = strings.Replace(dsn, d.server.Addr, proxy.Addr, 1)
	process := testkit.StartPeer(t, exec.Command(os.Args[0], "buyer", d.server.Driver, dsn, d.server.URL, item), testkit.Timeout)
	t.Cleanup(func() { process.Signal(syscall.SIGCONT) })
	paused := make(chan struct{})
	pause := sync.OnceFunc(func() {
		process.Signal(syscall.SIGSTOP)
		close(paused)
	})
	proxy.Watch(nil, func(_ *testkit.Link, direction testkit.Direction, data []byte) testkit.Action {
		if direction == testkit.Up && bytes.Contains(data, []byte(text)) {
			pause()
		}
		return testkit.Pass
	})
	process.Send("")
	select {
	case <-paused:
	case line := <-process.Lines():
		t.Fatalf("the buyer has not sent %q: %s", text, line)
	}
	return process
}
