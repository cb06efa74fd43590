package plain_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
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
