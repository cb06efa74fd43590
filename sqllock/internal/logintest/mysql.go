package logintest

// This file has the tests on MariaDB and MySQL, whose codes differ.

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// startMySQL starts a server with the tables of b, and returns a pool of its administrator. That uses the Unix socket, to which
// no rule about hosts or TLS applies.
func (b Backend) startMySQL(t *testing.T, args ...string) (*sqltest.Server, *sql.DB) {
	t.Helper()
	s := sqltest.StartMariaDB(t, args...)
	b.createTables(t, s)
	admin, _ := pool(t, "mysql://root@localhost/pawl?socket="+s.Socket)
	return s, admin
}

// createAccount creates a user with all privileges on the tables, and returns its URL.
func createAccount(t *testing.T, s *sqltest.Server, admin *sql.DB, user, options string) string {
	t.Helper()
	exec(t, admin, "CREATE USER "+user+" IDENTIFIED BY '"+password+"' "+options, "GRANT ALL ON pawl.* TO "+user)
	return login(s, user, password)
}

func (b Backend) testAccounts(t *testing.T) {
	s, admin := b.startMySQL(t)
	app := createAccount(t, s, admin, "app", "")
	b.wantDenied(t, "a wrong password", login(s, "app", wrongPassword), "user or password")
	for i := range 20 { // The server imitates a plugin, or an account, that depends on the name.
		b.wantDenied(t, "an unknown user", login(s, fmt.Sprint("unknown", i), password))
	}

	b.wantDenied(t, "a locked account", createAccount(t, s, admin, "locked", "ACCOUNT LOCK"), "unlock it")

	exec(t, admin, "CREATE USER stranger IDENTIFIED BY '"+password+"'")
	b.wantDenied(t, "no privilege", login(s, "stranger", password), "lacks a privilege")

	removePlugin := "UPDATE mysql.global_priv SET priv = JSON_SET(priv, '$.plugin', 'missing') WHERE user = 'stranger'"
	if sqltest.UsesMySQL() {
		removePlugin = "UPDATE mysql.user SET plugin = 'missing' WHERE user = 'stranger'"
	}
	exec(t, admin, removePlugin, "FLUSH PRIVILEGES")
	b.wantDenied(t, "a missing plugin", login(s, "stranger", password), "1524", "user name")

	blocked := createAccount(t, s, admin, "blocked", "")
	if sqltest.UsesMySQL() {
		exec(t, admin, "ALTER USER blocked FAILED_LOGIN_ATTEMPTS 1 PASSWORD_LOCK_TIME UNBOUNDED")
	} else {
		exec(t, admin, "SET GLOBAL max_password_errors = 1")
	}
	b.wantDenied(t, "a wrong password", login(s, "blocked", wrongPassword))
	b.wantDenied(t, "an account that failed logins have locked", blocked, "unlock it")

	exec(t, admin, "SET GLOBAL require_secure_transport = ON")
	b.wantDenied(t, "no TLS", app+"?tls=false")
}

// Depending on its setting, a server refuses the login or every statement.
func (b Backend) testExpiredPassword(t *testing.T) {
	for setting, code := range map[string]string{"ON": "1862", "OFF": "1820"} {
		s, admin := b.startMySQL(t, "--disconnect-on-expired-password="+setting)
		b.wantDenied(t, "an expired password", createAccount(t, s, admin, "app", "PASSWORD EXPIRE"), code, "set a new one")
		s.Kill()
	}
}

// A session that has begun with an expired password refuses every statement, also after the password has been set again.
func (b Backend) testNewPassword(t *testing.T) {
	s, admin := b.startMySQL(t, "--disconnect-on-expired-password=OFF")
	network := testkit.StartProxy(t, s.Addr)
	url := strings.Replace(createAccount(t, s, admin, "app", ""), s.Addr, network.Addr, 1)
	own, err := b.Open(t.Context(), url)
	check(t, err)
	db, dialect := pool(t, url)

	for name, d := range map[string]driver.Driver{"its own pool": own, "the caller's pool": b.New(db, dialect)} {
		locks := pawl.New(d)
		defer locks.Close()
		check(t, lockOnce(t, locks))

		exec(t, admin, "ALTER USER app PASSWORD EXPIRE")
		network.Cut()
		if d != own {
			addSessions(t, db, 3)
		}
		testkit.WantClass(t, "Lock on "+name, lockOnce(t, locks), pawl.ErrDenied, "1820")

		exec(t, admin, "ALTER USER app IDENTIFIED BY '"+password+"'")
		for range 3 {
			if err := lockOnce(t, locks); err != nil {
				t.Errorf("on %s, after the password was set: %v", name, err)
			}
		}
	}
}

// Such sessions keep working, and cannot be replaced. So leases and the application depend on them.
func (b Backend) testSessionsFromBeforeTheExpiry(t *testing.T) {
	s, admin := b.startMySQL(t, "--disconnect-on-expired-password=OFF")
	db, dialect := pool(t, createAccount(t, s, admin, "app", ""))
	locks := pawl.New(b.New(db, dialect))
	defer locks.Close()
	db.SetMaxIdleConns(10)
	older, err := db.Conn(t.Context())
	check(t, err)

	exec(t, admin, "ALTER USER app PASSWORD EXPIRE")
	newer, err := db.Conn(t.Context())
	check(t, err)
	older.Close()
	newer.Close() // The pool hands this one out first.
	testkit.WantClass(t, "Lock in the newer session", lockOnce(t, locks), pawl.ErrDenied, "1820")

	exec(t, db, "SELECT 1")
	check(t, lockOnce(t, locks))
}

// addSessions leaves n idle connections in a pool.
func addSessions(t *testing.T, db *sql.DB, n int) {
	db.SetMaxIdleConns(n)
	for range n {
		conn, err := db.Conn(t.Context())
		check(t, err)
		defer conn.Close()
	}
}

func (b Backend) testHost(t *testing.T) {
	s, admin := b.startMySQL(t)
	exec(t, admin, "DROP USER IF EXISTS pawl, root@'127.0.0.1'", "FLUSH PRIVILEGES")
	b.wantDenied(t, "a host that is not allowed", login(s, "app", password), "1130", "create one")
}

func (b Backend) testMySQLOutages(t *testing.T) {
	s, admin := b.startMySQL(t)
	app := createAccount(t, s, admin, "app", "")
	b.wantUnavailable(t, "a missing database", s.URL+"_missing", "no such database")

	limited := createAccount(t, s, admin, "limited", "WITH MAX_USER_CONNECTIONS 1")
	occupy(t, limited)
	b.wantUnavailable(t, "a user at its limit", limited, "no connection left")

	const fewestConnections = 10
	for range fewestConnections {
		occupy(t, app)
	}
	exec(t, admin, fmt.Sprint("SET GLOBAL max_connections = ", fewestConnections))
	b.wantUnavailable(t, "a full server", app, "no connection left")

	s.Kill()
	b.wantUnavailable(t, "a server that is down", app, "refused")
}
