// Package logintest has the tests of refused logins that sqllock and its shared tables have in common: a mistake is
// ErrDenied, an outage is ErrUnavailable, and neither ends a lease early.
package logintest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// Backend makes the drivers under test.
type Backend struct {
	Open func(ctx context.Context, url string) (driver.Driver, error)
	New  func(db *sql.DB, dialect sqltx.Dialect) Driver
}

// Driver is a driver that can create its tables.
type Driver interface {
	driver.Driver
	CreateSchema(ctx context.Context) error
}

// Run runs all tests. Each starts its own servers.
func Run(t *testing.T, b Backend) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T){
		"MariaDB accounts":        b.testAccounts,
		"MariaDB expired":         b.testExpiredPassword,
		"MariaDB new password":    b.testNewPassword,
		"MariaDB older sessions":  b.testSessionsFromBeforeTheExpiry,
		"MariaDB host":            b.testHost,
		"MariaDB outages":         b.testMySQLOutages,
		"MariaDB lease":           b.testLeaseOfALockedAccount,
		"PostgreSQL certificates": b.testCertificates,
		"PostgreSQL rotation":     b.testRotatedAuthority,
		"PostgreSQL hosts":        b.testSeveralHosts,
		"PostgreSQL outages":      b.testPostgresOutages,
		"PgBouncer logins":        b.testPoolerLogins,
		"PgBouncer full":          b.testFullPooler,
		"PgBouncer auth_query":    b.testFailingAuthQuery,
		"PgBouncer server":        b.testPoolerWithoutItsServer,
		"PgBouncer lease":         b.testLeaseBehindAPooler,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

// The passwords of the tests' users. No error may contain their common part.
const secret, password, wrongPassword = "hunter2", secret + "-right", secret + "-wrong"

// outageTimeout bounds a call that retries for as long as its outage lasts.
const outageTimeout = time.Second

// wantDenied checks that Open and the first calls on a caller's pool return ErrDenied, and say words.
func (b Backend) wantDenied(t *testing.T, mistake, url string, words ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	locks := b.client(t, url)
	defer locks.Close()

	_, lockErr := locks.Mutex("a").Lock(ctx)
	_, inspectErr := locks.Inspect(ctx, "a")
	for call, err := range map[string]error{"Open": b.tryOpen(ctx, url), "Lock": lockErr, "Inspect": inspectErr} {
		testkit.WantClass(t, call+" with "+mistake, err, pawl.ErrDenied, words...)
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("%s with %s shows the password: %v", call, mistake, err)
		}
	}
	if ctx.Err() != nil {
		t.Fatalf("with %s, a call has waited for its context", mistake)
	}
}

// wantUnavailable checks that Open and the first Lock on a caller's pool return ErrUnavailable. It repeats Open until that
// names the cause, so that a mere timeout does not pass the test.
func (b Backend) wantUnavailable(t *testing.T, outage, url, cause string) {
	t.Helper()
	testkit.Retry(t, testkit.Timeout, "Open says "+cause, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 3*outageTimeout)
		defer cancel()
		err := b.tryOpen(ctx, url)
		testkit.WantClass(t, "Open with "+outage, err, pawl.ErrUnavailable)
		if t.Failed() || strings.Contains(err.Error(), cause) {
			return nil
		}
		return err
	})

	locks := b.client(t, url)
	defer locks.Close()
	_, err := locks.With(pawl.Options{Wait: outageTimeout}).Mutex("a").Lock(t.Context())
	testkit.WantClass(t, "Lock with "+outage, err, pawl.ErrUnavailable)
}

func (b Backend) tryOpen(ctx context.Context, url string) error {
	d, err := b.Open(ctx, url)
	if err == nil {
		d.Close()
	}
	return err
}

// lockOnce acquires and releases a lock with a new name, since a crash of the server can undo a release.
func lockOnce(t *testing.T, locks *pawl.Client) error {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	lease, err := locks.Mutex(rand.Text()).Lock(ctx)
	if err != nil {
		return err
	}
	return lease.Unlock()
}

// wantRetried checks that Lock retries while the server says cause, and succeeds once end has been called.
func wantRetried(t *testing.T, locks *pawl.Client, cause string, end func()) {
	t.Helper()
	testkit.Retry(t, testkit.Timeout, "Lock says "+cause, func() error {
		_, err := locks.With(pawl.Options{Wait: outageTimeout}).Mutex("a").Lock(t.Context())
		testkit.WantClass(t, "Lock", err, pawl.ErrUnavailable)
		if t.Failed() || strings.Contains(err.Error(), cause) {
			return nil
		}
		return err
	})

	end()
	check(t, lockOnce(t, locks))
}

// client returns a client on a pool of the caller, which has not connected yet.
func (b Backend) client(t *testing.T, url string) *pawl.Client {
	t.Helper()
	return pawl.New(b.New(pool(t, url)))
}

// reconnectingClient is client on a pool without idle connections. A write on a dead one has an unknown outcome, which hides
// the class of the next error.
func (b Backend) reconnectingClient(t *testing.T, url string) *pawl.Client {
	t.Helper()
	db, dialect := pool(t, url)
	db.SetMaxIdleConns(0)
	return pawl.New(b.New(db, dialect))
}

// createTables creates the tables of b.
func (b Backend) createTables(t *testing.T, s *sqltest.Server) {
	t.Helper()
	db, dialect := pool(t, s.URL)
	defer db.Close()
	d := b.New(db, dialect)
	defer d.Close()
	check(t, d.CreateSchema(t.Context()))
}

// pool returns a pool that is closed when the test ends.
func pool(t *testing.T, url string) (*sql.DB, sqltx.Dialect) {
	t.Helper()
	open, dialect := sqllock.OpenDB, sqltx.MySQL
	if strings.HasPrefix(url, "postgres:") { // Unlike OpenDB, an application uses the connector of pgx as it is.
		open, dialect = func(url string) (*sql.DB, error) { return sql.Open("pgx", url) }, sqltx.PostgreSQL
	}

	db, err := open(url)
	check(t, err)
	t.Cleanup(func() { db.Close() })
	return db, dialect
}

// occupy keeps a connection in a transaction until the test ends.
func occupy(t *testing.T, url string) {
	t.Helper()
	db, _ := pool(t, url)
	testkit.Retry(t, testkit.Timeout, "a free connection", func() error {
		_, err := db.BeginTx(t.Context(), nil)
		return err
	})
}

// login returns the URL of s for another user.
func login(s *sqltest.Server, user, password string) string {
	u, _ := url.Parse(s.URL)
	u.User = url.UserPassword(user, password)
	return u.String()
}

func exec(t *testing.T, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if _, err := db.Exec(statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
