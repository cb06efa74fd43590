package logintest

// This file has the tests on PostgreSQL without a pooler.

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// startPostgres starts a server with the tables of b, and the user app.
func (b Backend) startPostgres(t *testing.T) *sqltest.Server {
	t.Helper()
	s := sqltest.StartPostgres(t)
	b.createTables(t, s)
	execAsAdmin(t, s, "CREATE ROLE app LOGIN PASSWORD '"+password+"'", "GRANT ALL ON SCHEMA public TO app",
		"GRANT ALL ON ALL TABLES IN SCHEMA public TO app")
	return s
}

// execAsAdmin runs statements, and leaves no connection open.
func execAsAdmin(t *testing.T, s *sqltest.Server, statements ...string) {
	t.Helper()
	db := s.DB()
	defer db.Close()
	exec(t, db, statements...)
}

// enableTLS restarts a PostgreSQL with a self-signed certificate, and returns the file of that. The server accepts no other
// from a client. It uses TLS 1.2, in which a client always learns that its certificate was refused.
func enableTLS(t *testing.T, s *sqltest.Server) string {
	t.Helper()
	info, err := os.Stat(s.Dir)
	check(t, err)
	cert, key := certtest.Files(t, s.Dir)
	for _, file := range []string{cert, key} {
		check(t, os.Chown(file, int(info.Sys().(*syscall.Stat_t).Uid), -1))
	}

	execAsAdmin(t, s, "ALTER SYSTEM SET ssl = on", "ALTER SYSTEM SET ssl_cert_file = '"+cert+"'",
		"ALTER SYSTEM SET ssl_key_file = '"+key+"'", "ALTER SYSTEM SET ssl_ca_file = '"+cert+"'",
		"ALTER SYSTEM SET ssl_max_protocol_version = 'TLSv1.2'")
	s.Restart()
	return cert
}

// besideDownHost adds a second host, which is down, to a URL of s.
func besideDownHost(t *testing.T, s *sqltest.Server, url string) []string {
	t.Helper()
	down, err := testkit.FreeAddr()
	check(t, err)
	return []string{strings.Replace(url, s.Addr, down+","+s.Addr, 1), strings.Replace(url, s.Addr, s.Addr+","+down, 1)}
}

func (b Backend) testCertificates(t *testing.T) {
	s := b.startPostgres(t)
	trusted := enableTLS(t, s)
	other, otherKey := certtest.Files(t, t.TempDir())
	with := func(mode, ca string) string {
		return strings.Replace(login(s, "app", password), "sslmode=disable", "sslmode="+mode+"&sslrootcert="+ca, 1)
	}

	for _, mode := range []string{"verify-full", "verify-ca", "require"} {
		check(t, b.tryOpen(t.Context(), with(mode, trusted)))
		b.wantDenied(t, "an untrusted certificate and "+mode, with(mode, other), "certificate")
	}

	b.wantDenied(t, "an untrusted client", with("verify-full", trusted)+"&sslcert="+other+"&sslkey="+otherKey, "certificate")

	for _, url := range besideDownHost(t, s, with("verify-ca", other)) {
		b.wantUnavailable(t, "one host down and one untrusted", url, "x509")
	}
}

// A connector such as Cloud SQL's learns from a refused certificate that it must fetch a new one.
func (b Backend) testRotatedAuthority(t *testing.T) {
	s := b.startPostgres(t)
	trusted := enableTLS(t, s)
	other, _ := certtest.Files(t, t.TempDir())
	pem, err := os.ReadFile(other)
	check(t, err)
	other = filepath.Join(s.Dir, "other.pem") // The server can read it there.
	check(t, os.WriteFile(other, pem, 0o644))
	trustClientsOf := func(ca string) {
		execAsAdmin(t, s, "ALTER SYSTEM SET ssl_ca_file = '"+ca+"'")
		s.Restart()
	}

	url := strings.Replace(login(s, "app", password), "sslmode=disable",
		"sslmode=verify-full&sslrootcert="+trusted+"&sslcert="+trusted+"&sslkey="+filepath.Join(s.Dir, "key.pem"), 1)
	locks := b.reconnectingClient(t, url)
	defer locks.Close()
	check(t, lockOnce(t, locks))

	trustClientsOf(other)
	b.wantDenied(t, "a certificate that has never worked", url, "certificate")
	wantRetried(t, locks, "remote error: tls", func() { trustClientsOf(trusted) })
}

// A standby that lags may lack a role, or have another pg_hba.conf, while the primary is down for a moment.
func (b Backend) testSeveralHosts(t *testing.T) {
	primary, refusing := b.startPostgres(t), b.startPostgres(t)
	execAsAdmin(t, refusing, "ALTER ROLE app NOLOGIN")
	app := login(refusing, "app", password)
	b.wantDenied(t, "a role that may not log in", app, "28000")
	b.wantDenied(t, "that role and sslmode=prefer", strings.Replace(app, "=disable", "=prefer", 1), "28000")

	noTLS := strings.Replace(app, "=disable", "=require", 1)
	b.wantDenied(t, "a server without TLS", noTLS, "turns TLS off")
	for _, url := range besideDownHost(t, refusing, noTLS) {
		b.wantUnavailable(t, "one host down and one without TLS", url, "refused")
	}
	for _, url := range besideDownHost(t, refusing, app) {
		b.wantUnavailable(t, "one host down and one that refuses", url, "28000")
	}
	for _, url := range besideDownHost(t, refusing, login(refusing, "app", wrongPassword)) {
		b.wantDenied(t, "one host down and a wrong password", url, "28P01")
	}

	both := strings.Replace(app, refusing.Addr, primary.Addr+","+refusing.Addr, 1)
	locks := b.reconnectingClient(t, both)
	defer locks.Close()
	check(t, lockOnce(t, locks))
	primary.Kill()
	wantRetried(t, locks, "28000", primary.Restart)

	execAsAdmin(t, primary, "ALTER ROLE app NOLOGIN")
	b.wantDenied(t, "two hosts that refuse", both, "28000")
}

func (b Backend) testPostgresOutages(t *testing.T) {
	s := b.startPostgres(t)
	app := login(s, "app", password)
	b.wantDenied(t, "a wrong password", login(s, "app", wrongPassword), "user or password")
	b.wantUnavailable(t, "a missing database", strings.Replace(app, "/postgres?", "/missing?", 1), "no such database")

	occupy(t, app)
	execAsAdmin(t, s, "ALTER ROLE app CONNECTION LIMIT 1")
	b.wantUnavailable(t, "a user at its limit", app, "53300")

	beginShutdown(t, s)
	b.wantUnavailable(t, "a server that is stopping", app, "57P03")

	s.Kill()
	b.wantUnavailable(t, "a server that is down", app, "refused")
}

// beginShutdown makes a PostgreSQL refuse new connections, and wait for those that exist.
func beginShutdown(t *testing.T, s *sqltest.Server) {
	t.Helper()
	check(t, syscall.Kill(s.PID(), syscall.SIGTERM))
	testkit.Eventually(t, "the shutdown begins", func() bool { return strings.Contains(s.Output(), "smart shutdown") })
}
