package plain_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// opens are the functions that open a URL and connect.
var opens = map[string]func(ctx context.Context, url string) (driver.Driver, error){
	"sqllock": func(ctx context.Context, url string) (driver.Driver, error) { return sqllock.Open(ctx, url, nil) },
	"tables": func(ctx context.Context, url string) (driver.Driver, error) {
		return tables.Open(ctx, url, tables.Plain{})
	},
}

// mustNotOpen checks that both drivers fail with want, and not with the other class.
func mustNotOpen(t *testing.T, url string, want error) {
	t.Helper()
	timeout := testkit.Timeout
	if want == pawl.ErrUnavailable { // Open may retry for as long as it can.
		timeout = time.Second
	}
	for name, open := range opens {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		d, err := open(ctx, url)
		cancel()
		_, query, _ := strings.Cut(url, "?")
		if err == nil {
			d.Close()
			t.Errorf("%s opens with %s", name, query)
			continue
		}
		isInvalid := errors.Is(err, pawl.ErrInvalid)
		if !errors.Is(err, want) || isInvalid == errors.Is(err, pawl.ErrUnavailable) {
			t.Errorf("%s with %s: got %v, want only %v", name, query, err, want)
		}
		if text := err.Error(); strings.Contains(text, "rejects a setting") != isInvalid || strings.Contains(text, "sesame") {
			t.Errorf("%s with %s: the error has the wrong advice, or a password: %v", name, query, err)
		}
	}
}

// A program that retries Open while its database is unavailable must not retry a URL that can never work.
func TestRejectedSettingIsInvalid(t *testing.T) {
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		db.Create(t, tables.Plain{})
		if db.Dialect == sqllock.MySQL {
			for _, setting := range []string{"reconnect=true", "sql_mode=red", "wait_timeout=red", "time_zone=%27Mars%27",
				"time_zone=%2B08:00", "charset=red", "charset=utf8mb4&collation=red", "charset=utf8mb4&collation=latin1_bin",
				"max_connections=1", "version=1", "max_allowed_packet=1024", "lc_messages=red", "default_storage_engine=red",
				"wait_timeout=1%2Bred"} {
				mustNotOpen(t, db.URL+"?"+setting, pawl.ErrInvalid)
			}
			return
		}
		for _, setting := range []string{"schema=public", "timezone=Mars", "statement_timeout=red", "max_connections=1",
			"options=red", "options=-c%20colour%3Dred", "a.b!=1"} {
			mustNotOpen(t, db.URL+"&"+setting, pawl.ErrInvalid)
		}
		pooler := sqltest.StartPgBouncer(t, db.Server)
		for _, setting := range []string{"schema=public", "options=-c%20colour%3Dred", "timezone=Mars", "datestyle=red"} {
			mustNotOpen(t, pooler.URL+"&"+setting, pawl.ErrInvalid)
		}
	})
}

func TestServerThatIsFullOrStartingIsUnavailable(t *testing.T) {
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		db.Create(t, tables.Plain{})
		limited := db.CreateUser(t, "limited")
		if db.Dialect == sqllock.MySQL {
			db.Exec(t, "GRANT ALL ON pawl.* TO limited")
			db.Exec(t, "ALTER USER limited WITH MAX_USER_CONNECTIONS 1")
			occupy(t, limited)
			mustNotOpen(t, limited, pawl.ErrUnavailable)
			return
		}
		db.Exec(t, "ALTER USER limited CONNECTION LIMIT 0")
		mustNotOpen(t, limited, pawl.ErrUnavailable)

		full := sqltest.StartPgBouncer(t, db.Server, "max_client_conn = 1")
		occupy(t, full.URL)
		mustNotOpen(t, full.URL, pawl.ErrUnavailable)

		pooler := sqltest.StartPgBouncer(t, db.Server)
		roletest.RestartAsStandby(t, db.Server)
		mustNotOpen(t, db.URL+"&target_session_attrs=read-write", pawl.ErrUnavailable)
		db.Server.Kill()
		mustNotOpen(t, pooler.URL, pawl.ErrUnavailable)
		mustNotOpen(t, startingServer(t), pawl.ErrUnavailable)
	})
}

// A standby that lags rejects a role that the primary has. pgx may make several attempts for each host.
func TestRejectionCountsOnlyIfAllHostsAgree(t *testing.T) {
	t.Parallel()
	pair := roletest.StartPair(t)
	pair.StopReplay()
	primary := pair.Primary.DB()
	defer primary.Close()
	if _, err := primary.Exec("CREATE ROLE late"); err != nil {
		t.Fatal(err)
	}
	withoutTLS := strings.Replace(pair.PrimaryFirst(), "sslmode=disable", "sslmode=prefer", 1) // Each first attempt fails.
	mustNotOpen(t, pair.PrimaryFirst()+"&role=never", pawl.ErrInvalid)
	mustNotOpen(t, withoutTLS+"&role=never", pawl.ErrInvalid)

	pair.Primary.Kill()
	for _, url := range []string{pair.PrimaryFirst(), pair.StandbyFirst(), withoutTLS} {
		mustNotOpen(t, url+"&role=late", pawl.ErrUnavailable)
	}
}

// The server listens on one address of its name, as it often does with localhost.
func TestRejectionByOneAddressOfAHostCounts(t *testing.T) {
	t.Parallel()
	server := sqltest.StartPostgres(t)
	rejected := func(hosts string) error {
		config, err := pgx.ParseConfig(strings.Replace(server.URL, "127.0.0.1", hosts, 1) + "&role=never")
		if err != nil {
			t.Fatal(err)
		}
		config.LookupFunc = func(_ context.Context, host string) ([]string, error) {
			if host != "db" {
				return nil, &net.DNSError{Name: host, Err: "no such host"}
			}
			return []string{"::1", "127.0.0.1"}, nil
		}
		config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
			if address != server.Addr {
				return nil, syscall.ECONNREFUSED
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		db := stdlib.OpenDB(*config)
		defer db.Close()
		return sqlerr.RejectedSetting(t.Context(), db, db.Ping())
	}
	if err := rejected("db"); !errors.Is(err, pawl.ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
	if err := rejected("gone:5432,db"); err != nil {
		t.Errorf("beside a name without an address: got %v, want no rejection", err)
	}
}

// occupy keeps one connection open.
func occupy(t *testing.T, url string) {
	pool, err := sqllock.OpenDB(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pool.Close() })
	testkit.Retry(t, testkit.Timeout, "the only connection", pool.Ping)
}

// startingServer returns the URL of a model of a PostgreSQL that is starting.
func startingServer(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			wire := pgproto3.NewBackend(conn, conn)
			wire.ReceiveStartupMessage()
			wire.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "57P03", Message: "the database system is starting up"})
			wire.Flush()
			conn.Close()
		}
	}()
	return "postgres://pawl@" + l.Addr().String() + "/postgres?sslmode=disable"
}

// After a failover, another server may reject a setting for a while. That must not end an election.
func TestRejectedSettingOfALaterConnectionIsUnavailable(t *testing.T) {
	t.Parallel()
	db := rowtest.Start(t, "PostgreSQL")
	db.Create(t, tables.Plain{})
	for name, open := range opens {
		db.Exec(t, "CREATE ROLE app SUPERUSER")
		proxy := testkit.StartProxy(t, db.Server.Addr)
		d, err := open(t.Context(), strings.Replace(db.URL, db.Server.Addr, proxy.Addr, 1)+"&role=app")
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(d)
		defer locks.Close()
		db.Exec(t, "ALTER ROLE app RENAME TO "+name+"_renamed")
		proxy.Cut()
		_, err = locks.Mutex("x").TryLock(t.Context())
		if !errors.Is(err, pawl.ErrUnavailable) || errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "22023") {
			t.Errorf("%s: got %v, want ErrUnavailable because of the role", name, err)
		}
	}
}

// A trigger makes pawl's own statement fail with the code of a rejected setting.
func TestFailedStatementIsNoRejectedSetting(t *testing.T) {
	t.Parallel()
	db := rowtest.Start(t, "PostgreSQL")
	db.Exec(t, `CREATE FUNCTION fail() RETURNS event_trigger LANGUAGE plpgsql AS
		$$ BEGIN RAISE 'not now' USING ERRCODE = '22023'; END $$`)
	db.Exec(t, "CREATE EVENT TRIGGER fail ON ddl_command_start EXECUTE FUNCTION fail()")
	if _, err := sqllock.Open(t.Context(), db.URL, nil); !errors.Is(err, pawl.ErrUnavailable) {
		t.Errorf("got %v, want ErrUnavailable", err)
	}
}
