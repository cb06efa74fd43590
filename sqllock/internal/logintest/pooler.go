package logintest

// This file has the tests behind PgBouncer, which has one code for a refused login and for its outages.

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// withAuthQuery makes PgBouncer read the password of the user app from the server.
const withAuthQuery = "auth_user = pawl"

// poolerError is part of each error that PgBouncer itself sends.
const poolerError = "08P01"

func (b Backend) testPoolerLogins(t *testing.T) {
	s := b.startPostgres(t)
	const advice = "PgBouncer refuses"

	for _, method := range []string{"md5", "scram-sha-256", "plain"} {
		pooler := sqltest.StartPgBouncer(t, s, "auth_type = "+method)
		b.wantDenied(t, "a wrong password and "+method, login(pooler, "pawl", wrongPassword), advice)
		b.wantDenied(t, "an unknown user and "+method, login(pooler, "unknown", password), advice)
	}

	trusting := sqltest.StartPgBouncer(t, s, "auth_type = trust")
	b.wantDenied(t, "an unknown user and trust", login(trusting, "unknown", password), advice)

	rules := filepath.Join(s.Dir, "pooler_hba.conf")
	check(t, os.WriteFile(rules, []byte("host all pawl 127.0.0.1/32 md5\n"), 0o644))
	selective := sqltest.StartPgBouncer(t, s, withAuthQuery, "auth_type = hba", "auth_hba_file = "+rules)
	b.wantDenied(t, "a user without a rule", login(selective, "app", password), advice)

	pooler := sqltest.StartPgBouncer(t, s, withAuthQuery)
	wrong := login(pooler, "app", wrongPassword)
	check(t, b.tryOpen(t.Context(), login(pooler, "app", password)))
	b.wantDenied(t, "a wrong password and auth_query", wrong, advice)
	b.wantDenied(t, "an unknown user and auth_query", login(pooler, "unknown", password), advice)
	b.wantDenied(t, "a wrong password and sslmode=prefer", strings.Replace(wrong, "=disable", "=prefer", 1), advice)
	b.wantDenied(t, "two hosts that refuse", strings.Replace(wrong, pooler.Addr, pooler.Addr+","+selective.Addr, 1), advice)

	for _, url := range besideDownHost(t, pooler, wrong) {
		b.wantUnavailable(t, "one host down and one that refuses", url, poolerError)
	}
}

func (b Backend) testFullPooler(t *testing.T) {
	s := b.startPostgres(t)

	clients := sqltest.StartPgBouncer(t, s, "max_client_conn = 1")
	occupy(t, clients.URL)
	b.wantUnavailable(t, "too many clients", clients.URL, "max_client_conn")

	sessions := sqltest.StartPgBouncer(t, s, withAuthQuery, "default_pool_size = 1", "query_wait_timeout = 0.2",
		"client_login_timeout = 1")
	occupy(t, sessions.URL)
	b.wantUnavailable(t, "no free session", sessions.URL, "query_wait_timeout")
	b.wantUnavailable(t, "no free session for auth_query", login(sessions, "app", password), poolerError)

	execAsAdmin(t, s, "ALTER ROLE app CONNECTION LIMIT 0")
	pooler := sqltest.StartPgBouncer(t, s, withAuthQuery)
	b.wantUnavailable(t, "a full server", login(pooler, "app", password), "too many connections")
}

func (b Backend) testFailingAuthQuery(t *testing.T) {
	s := b.startPostgres(t)
	for outage, query := range map[string]string{
		"an auth_query that fails":          "SELECT usename, passwd FROM missing WHERE usename = $1",
		"an auth_query whose session ends":  "SELECT $1::text, pg_terminate_backend(pg_backend_pid())::text",
		"an auth_query that does not end":   "SELECT $1::text, pg_sleep(60)::text",
		"an auth_query with too few values": "SELECT $1::text",
	} {
		pooler := sqltest.StartPgBouncer(t, s, withAuthQuery, "auth_query = "+query, "query_timeout = 1")
		b.wantUnavailable(t, outage, login(pooler, "app", password), poolerError)
	}
}

// The user pawl is in PgBouncer's file, and the user app needs auth_query.
func (b Backend) testPoolerWithoutItsServer(t *testing.T) {
	s := b.startPostgres(t)
	pooler := sqltest.StartPgBouncer(t, s, withAuthQuery, "query_wait_timeout = 0.5", "client_login_timeout = 1")
	wantOutage := func(outage string) {
		t.Helper()
		b.wantUnavailable(t, outage, pooler.URL, poolerError)
		b.wantUnavailable(t, outage+" during auth_query", login(pooler, "app", password), poolerError)
	}

	occupy(t, pooler.URL) // It delays the shutdown, and leaves PgBouncer no idle session.
	beginShutdown(t, s)
	wantOutage("a server that is stopping")

	s.Kill()
	wantOutage("a server that is down")
}
