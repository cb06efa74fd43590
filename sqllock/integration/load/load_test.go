// Package load counts what pawl sends to a database that is in trouble as a whole.
package load

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/loadtest"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// product is a kind of server, and the statements that make it refuse writes and accept them again.
type product struct {
	start               func(testing.TB) *sqltest.Server
	readOnly, readWrite []string
}

var products = map[string]product{
	"PostgreSQL": {
		start:    func(t testing.TB) *sqltest.Server { return sqltest.StartPostgres(t, "-c", "max_connections=900") },
		readOnly: []string{"ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()"},
		readWrite: []string{"SET default_transaction_read_only = off", "ALTER SYSTEM RESET default_transaction_read_only",
			"SELECT pg_reload_conf()"},
	},
	"MariaDB": {
		start:     func(t testing.TB) *sqltest.Server { return sqltest.StartMariaDB(t, "--max-connections=900") },
		readOnly:  []string{"SET GLOBAL read_only = 1"},
		readWrite: []string{"SET GLOBAL read_only = 0"},
	},
}

func TestLoadLevelsOff(t *testing.T) {
	for name, p := range products {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			shared := p.start(t)
			start := func(t *testing.T, m *loadtest.Model, f loadtest.Fault) loadtest.Backend {
				if f == loadtest.Refusal {
					return p.backend(t, m, p.start(t))
				}
				return p.backend(t, m, shared)
			}
			// pgx checks an idle connection and prepares a statement before it runs it: three responses for one renewal.
			loadtest.Run(t, loadtest.Harness{Start: start, Requests: 25, Connections: 6, SlowEndsLeases: name == "PostgreSQL"})
		})
	}
}

func (p product) backend(t *testing.T, m *loadtest.Model, s *sqltest.Server) loadtest.Backend {
	var relays loadtest.Relays
	url := strings.Replace(s.URL, s.Addr, relays.Add(t, s.Addr, m), 1)
	open := func() loadtest.Client {
		d, err := sqllock.Open(t.Context(), url, nil)
		if err != nil {
			t.Fatal(err)
		}
		return loadtest.Pawl(t, d)
	}
	admin := s.DB()
	admin.SetMaxOpenConns(1)
	exec := func(statements []string) {
		for _, statement := range statements {
			if _, err := admin.Exec(statement); err != nil {
				t.Errorf("%s: %v", statement, err)
			}
		}
	}
	refuse := func() func() {
		exec(p.readOnly)
		return func() { exec(p.readWrite) }
	}
	return loadtest.Backend{Open: open, Disconnect: relays.Disconnect, Refuse: refuse}
}
