package plain_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/logintest"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

func TestLogins(t *testing.T) {
	var layout tables.Plain
	logintest.Run(t, logintest.Backend{
		Open: func(ctx context.Context, url string) (driver.Driver, error) { return tables.Open(ctx, url, layout) },
		New:  func(db *sql.DB, dialect sqllock.Dialect) logintest.Driver { return tables.New(db, dialect, layout) },
	})
}
