//go:build linux

package main

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file follows the steps of docs/operations/sql.md for PostgreSQL's logical replication, and then moves to the subscriber.

// replicatedShop is an application whose table of orders is replicated to a subscriber.
type replicatedShop struct {
	t                   *testing.T
	primary, subscriber *sqltest.Server
	listsTables         bool // the publication is FOR TABLE
}

func startReplicatedShop(t *testing.T, published string) replicatedShop {
	s := replicatedShop{
		t:           t,
		primary:     sqltest.StartPostgres(t, "-c", "wal_level=logical"),
		subscriber:  sqltest.StartPostgres(t, "-c", "wal_retrieve_retry_interval=100ms"),
		listsTables: strings.HasPrefix(published, "TABLE "),
	}
	const orders = "CREATE TABLE orders (request TEXT)"
	execAll(t, s.primary, orders, "CREATE PUBLICATION shop FOR "+published)
	execAll(t, s.subscriber, orders, "CREATE SUBSCRIPTION shop CONNECTION '"+s.primary.URL+"' PUBLICATION shop")
	s.awaitSubscriber()
	return s
}

func (s replicatedShop) count(server *sqltest.Server, rows string) (n int) {
	s.t.Helper()
	db := server.DB()
	defer db.Close()
	if err := db.QueryRow("SELECT count(*) FROM " + rows).Scan(&n); err != nil {
		s.t.Fatal(err)
	}
	return n
}

// awaitSubscriber waits until the subscriber has copied its tables, and applied all commits so far.
func (s replicatedShop) awaitSubscriber() {
	s.t.Helper()
	testkit.Eventually(s.t, "the subscriber has copied its tables", func() bool {
		return s.count(s.subscriber, "pg_subscription_rel WHERE srsubstate <> 'r'") == 0
	})

	execAll(s.t, s.primary, "INSERT INTO orders VALUES ('latest')")
	testkit.Eventually(s.t, "the subscriber has the application's rows", func() bool {
		return s.count(s.subscriber, "orders") == s.count(s.primary, "orders")
	})
}

var (
	numberedStep = regexp.MustCompile(`(?m)^\d\. On \w+ (primary|subscriber)(.*(?:\n+   .*)*)`)
	stepCommand  = regexp.MustCompile("`(?:sql\\s+)?((?:pawl schema|DELETE|TRUNCATE|ALTER) [^`]*)`")
)

// followManual runs each command of the steps on the server that its step names.
func (s replicatedShop) followManual() {
	steps := numberedStep.FindAllStringSubmatch(pages(s.t)["docs/operations/sql.md"], -1)
	if len(steps) == 0 {
		s.t.Fatal("docs/operations/sql.md has no steps for logical replication")
	}

	for _, step := range steps {
		server := map[string]*sqltest.Server{"primary": s.primary, "subscriber": s.subscriber}[step[1]]
		for _, m := range stepCommand.FindAllStringSubmatch(step[2], -1) {
			switch command := strings.ReplaceAll(m[1], " NAME ", " shop "); {
			case strings.HasPrefix(command, "pawl "):
				execAll(s.t, server, onFiles(s.t).expect(0, "", strings.Fields(command)[1:]...))
			case strings.HasPrefix(command, "ALTER PUBLICATION") && !s.listsTables:
			default:
				execAll(s.t, server, command)
			}
		}
	}
}

// order places an order once, in a program that creates no lock tables.
func (s replicatedShop) order(server *sqltest.Server, request string) {
	s.t.Helper()
	db := server.DB()
	locks := pawl.New(sqllock.New(db, sqllock.PostgreSQL, nil))
	defer locks.Close()

	_, err := record.OnceInTx(s.t.Context(), locks, db, record.Table{Dialect: fence.PostgreSQL}, request, time.Hour,
		func(ctx context.Context, tx *sql.Tx) (bool, error) {
			_, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1)", request)
			return true, err
		})
	if err == nil {
		err = fence.Do(s.t.Context(), db, locks.Mutex("stock"), func(context.Context, *sql.Tx) error { return nil })
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestMoveToALogicalSubscriber(t *testing.T) {
	t.Parallel()
	stop := func(s replicatedShop) {
		onPrimary := onURL(s.t, s.primary.URL)
		execAll(s.t, s.primary, onPrimary.expect(0, "", "schema", "--dialect", "postgres", "--for", "locks"))
		onPrimary.expect(0, "", "run", "first", "--", "true")
		testkit.Eventually(s.t, "the subscriber stops", func() bool {
			return strings.Contains(s.subscriber.Output(), `pawl_lock_state" does not exist`)
		})
	}
	refuse := func(s replicatedShop) {
		onURL(s.t, s.primary.URL).expect(64, "the publication shop would include", "run", "first", "--", "true")
		s.awaitSubscriber()
	}
	prepare := func(s replicatedShop) {
		s.followManual()
		s.awaitSubscriber()
	}

	for name, c := range map[string]struct {
		published string
		before    func(replicatedShop)
	}{
		"after a refusal":       {"ALL TABLES", refuse},
		"stopped":               {"ALL TABLES", stop},
		"stopped, for a schema": {"TABLES IN SCHEMA public", stop},
		"a second time":         {"ALL TABLES", prepare},
		"with a list of tables": {"TABLE orders", func(replicatedShop) {}},
	} {
		t.Run(name, func(t *testing.T) {
			s := startReplicatedShop(t, c.published)
			c.before(s)
			s.followManual()
			testMove(t, s)
		})
	}
}

// testMove uses the primary, kills it, and checks that the subscriber has all that pawl has stored.
func testMove(t *testing.T, s replicatedShop) {
	raised := time.Now().AddDate(1, 0, 0).UnixMicro()
	onPrimary := onURL(t, s.primary.URL)
	onPrimary.expect(0, "", "acquire", "--ttl", "1h", "deploy")
	onPrimary.expect(0, "", "raise", "stock", fmt.Sprint(raised))
	execAll(t, s.primary, onPrimary.expect(0, "", "schema", "--dialect", "postgres", "--for", "record")) // as a migration does
	s.order(s.primary, "order:1")

	s.awaitSubscriber()
	s.primary.Kill()

	if n := s.count(s.subscriber, "pawl_lock_state"); n != 1 {
		t.Errorf("the subscriber's pawl_lock_state has %d rows", n)
	}
	if n := s.count(s.subscriber, fmt.Sprint("pawl_fence WHERE token > ", raised)); n != 1 {
		t.Error("VIOLATION: the subscriber lacks the high-water mark")
	}

	onSubscriber := onURL(t, s.subscriber.URL)
	onSubscriber.expect(1, "held", "run", "-n", "deploy", "--", "true")
	printed := onSubscriber.expect(0, "", "run", "stock", "--", "sh", "-c", "printf $PAWL_TOKEN")
	if token, _ := strconv.ParseInt(printed, 10, 64); token <= raised {
		t.Errorf("VIOLATION: the token has fallen from %d to %s", raised, printed)
	}

	s.order(s.subscriber, "order:1")
	if n := s.count(s.subscriber, "orders WHERE request = 'order:1'"); n != 1 {
		t.Errorf("VIOLATION: one request has made %d orders", n)
	}
}
