package tables

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
)

type noServer struct{}

func (noServer) Connect(context.Context) (sqldriver.Conn, error) { return nil, errors.New("no server") }
func (noServer) Driver() sqldriver.Driver                        { return nil }

func TestOnlyARenewalThatGetsNoConnectionInterruptsACall(t *testing.T) {
	noConnection := outcome.NotApplied(context.DeadlineExceeded)
	for _, c := range []struct {
		what       string
		dialect    sqltx.Dialect
		err        error
		waited     time.Duration
		interrupts bool
	}{
		{"no connection", sqltx.MySQL, noConnection, dbconn.MinSilence, true},
		{"no response", sqltx.MySQL, context.DeadlineExceeded, dbconn.MinSilence, false},
		{"a short wait", sqltx.MySQL, noConnection, dbconn.MinSilence - 1, false},
		{"SQLite", sqltx.SQLite, noConnection, dbconn.MinSilence, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			db := sql.OpenDB(noServer{})
			defer db.Close()
			d := New(db, c.dialect, Plain{Table: "locks"})
			defer d.Close()
			call, end := d.opener.Begin(t.Context())
			defer end()
			time.Sleep(time.Second)

			d.afterRenewal(c.err, c.waited)
			if got := call.Err() != nil; got != c.interrupts {
				t.Errorf("%s: the call is interrupted: %v", c.what, got)
			}
		})
	}
}
