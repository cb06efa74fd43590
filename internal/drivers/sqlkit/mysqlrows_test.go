package sqlkit

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// MySQLError has the name and the field by which package sqlerr recognizes that of go-sql-driver/mysql.
type MySQLError struct{ Number uint16 }

func (*MySQLError) Error() string { return "an error of the server" }

// failing is a connection whose statements all return err.
type failing struct {
	sqltx.Conn
	err error
}

func (c failing) Exec(context.Context, string, ...any) (int64, error) { return 0, c.err }

func TestRowsAreBlockedAfterTwoStatementsWithoutAResponse(t *testing.T) {
	type step func(MySQLRows)
	ending := func(err error) step {
		return func(r MySQLRows) { r.Exec(context.Background(), failing{err: err}, "") }
	}
	lost, success, refused := ending(errors.New("invalid connection")), ending(nil), ending(&MySQLError{1205})
	unsent := func(r MySQLRows) {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		r.Exec(ctx, failing{err: ctx.Err()}, "")
	}
	otherPool := func(r MySQLRows) {
		r.Pool = "other"
		success(r)
	}
	later := func(MySQLRows) { time.Sleep(40 * time.Second) }

	for name, c := range map[string]struct {
		steps []step
		want  bool
	}{
		"one":                      {[]step{lost}, false},
		"two":                      {[]step{lost, lost}, true},
		"not consecutive":          {[]step{lost, success, lost}, false},
		"then a success":           {[]step{lost, lost, success}, false},
		"success in another pool":  {[]step{lost, lost, otherPool}, true},
		"then a timeout":           {[]step{lost, lost, refused}, true},
		"responses":                {[]step{refused, refused}, false},
		"contexts that have ended": {[]step{unsent, unsent}, false},
		"long ago":                 {[]step{lost, lost, later, later}, false},
		"the last is recent":       {[]step{lost, later, lost, later}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			rows := MySQLRows{Where: name}
			for _, step := range c.steps {
				step(rows)
			}
			if got := rows.Blocked(); got != c.want {
				t.Errorf("%s: blocked is %v", name, got)
			}

			time.Sleep(2 * orphanMemory)
			if _, kept := orphaned.Load(rows); kept {
				t.Errorf("%s: the rows are remembered for ever", name)
			}
		})
	}
}
