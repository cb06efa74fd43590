package once_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
)

// splitPool sends the statements outside transactions to another pool, as a proxy does that has replicas for reads.
type splitPool struct {
	sqltx.DB[*sql.Tx]
	primary sqltx.DB[*sql.Tx]
}

func (p splitPool) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	return p.primary.Begin(ctx, level)
}

// readOnly checks that a read-only server decides nothing and is not written to, even by MySQL's administrator.
func (d *database) readOnly(t *testing.T) {
	recorded, expired := t.Name()+" recorded", t.Name()+" expired"
	for _, key := range []string{recorded, expired} {
		if _, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, key, day, d.making(key, "first")); err != nil {
			t.Fatal(err)
		}
	}
	d.expire(t, expired, 2*time.Hour)

	demoted := d.DB
	if d.Dialect == fence.MySQL {
		d.exec(t, "SET GLOBAL read_only = ON")
		defer d.exec(t, "SET GLOBAL read_only = OFF")
	} else {
		var err error
		if demoted, err = sql.Open(d.driver, d.dsn+"&default_transaction_read_only=on"); err != nil {
			t.Fatal(err)
		}
		defer demoted.Close()
	}
	for _, key := range []string{recorded, expired, t.Name()} {
		_, err := record.OnceInTx(t.Context(), nil, demoted, d.Table, key, day, func(context.Context, *sql.Tx) (order, error) {
			t.Errorf("VIOLATION: %s: the function ran on a read-only server", key)
			return order{}, errSoldOut
		})
		if err == nil || !strings.Contains(err.Error(), "read-only") {
			t.Errorf("%s: got %v, want an error about the read-only server", key, err)
		}
	}
	if n, err := d.Sweep(t.Context(), demoted); n > 0 || err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("the sweep deleted %d records and returned %v, want an error about the read-only server", n, err)
	}
	if d.Dialect == fence.PostgreSQL {
		pool := splitPool{sqltx.Std(demoted), sqltx.Std(d.DB)}
		for _, who := range []string{"first", "second"} {
			o, err := record.OnceIn(t.Context(), nil, pool, d.Table, t.Name(), day, d.making(t.Name(), who))
			if err != nil || o.Who != "first" {
				t.Errorf("%swith reads from a replica: got %+v, %v", testkit.ViolationIf(err == nil), o, err)
			}
		}
	}
}
