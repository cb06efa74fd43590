package server_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/logintest"
)

func TestLogins(t *testing.T) {
	logintest.Run(t, logintest.Backend{
		Open: func(ctx context.Context, url string) (driver.Driver, error) { return sqllock.Open(ctx, url, nil) },
		New:  func(db *sql.DB, dialect sqllock.Dialect) logintest.Driver { return sqllock.New(db, dialect, nil) },
	})
}

func TestDeniedWatchCausesFewLogins(t *testing.T) {
	t.Parallel()
	s := postgres(t)
	s.open(t)
	s.exec(t, "CREATE ROLE watcher SUPERUSER LOGIN PASSWORD 'pw'")
	d, err := sqllock.OpenExisting("postgres://watcher:pw@"+s.Addr+"/postgres?sslmode=disable", nil)
	check(t, err)
	defer d.Close()
	_, err = d.Watch(t.Context(), "x")
	check(t, err)
	s.exec(t, "ALTER ROLE watcher NOLOGIN")
	began := time.Now()
	s.exec(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'watcher'")
	logins := func() int { return strings.Count(s.Output(), "not permitted to log in") }
	eventually(t, "a refused login", func() bool { return logins() > 0 })
	time.Sleep(4 * time.Second)
	if got, most := logins(), 3+2*int(time.Since(began).Seconds()); got > most {
		t.Errorf("%d logins, want at most %d", got, most)
	}
}
