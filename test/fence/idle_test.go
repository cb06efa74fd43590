package fence_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/record"
)

func TestPostgresClaimLimitsAnIdleTransaction(t *testing.T) {
	t.Parallel()
	d := openPostgres(t)
	d.SetMaxOpenConns(1)
	const show = "SHOW idle_in_transaction_session_timeout"

	for i, c := range []struct {
		callers string
		idle    time.Duration
		want    string
	}{{"", 0, "1min"}, {"", 20 * time.Second, "20s"}, {"30s", 0, "30s"}, {"1h", 0, "1h"}} {
		marks := fence.Table{Dialect: fence.PostgreSQL, Idle: c.idle}
		for _, claim := range []func(context.Context, *sql.Tx, string, fence.Lease) error{marks.Claim, marks.ClaimShared} {
			tx := d.begin(t, sql.LevelDefault)
			if c.callers != "" {
				_, err := tx.Exec("SET LOCAL idle_in_transaction_session_timeout = '" + c.callers + "'")
				must(t, err)
			}
			must(t, claim(t.Context(), tx, fmt.Sprint(i), hold("a", 1)))

			var inside, after string
			must(t, tx.QueryRow(show).Scan(&inside))
			must(t, tx.Commit())
			must(t, d.QueryRow(show).Scan(&after))
			if inside != c.want || after != "0" {
				t.Errorf("%+v: the timeout is %s in the transaction, and %s after it", c, inside, after)
			}
		}
	}
}

// A process that is paused before its commit has locked the record, which every later caller of the key needs.
func TestPostgresRecordLimitsAnIdleTransaction(t *testing.T) {
	t.Parallel()
	d := openPostgres(t)
	createAll(t, d.DB, sqltx.PostgreSQL)
	d.exec(t, `CREATE TABLE seen (timeout TEXT);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
	$$ BEGIN INSERT INTO seen VALUES (current_setting('idle_in_transaction_session_timeout')); RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER note AFTER INSERT ON pawl_once INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note()`)

	for statement, want := range map[string]string{"SELECT": "1min", "SET LOCAL idle_in_transaction_session_timeout = '1h'": "1h"} {
		_, err := record.OnceInTx(t.Context(), nil, d.DB, record.Table{Dialect: fence.PostgreSQL}, want, time.Hour,
			func(ctx context.Context, tx *sql.Tx) (bool, error) {
				_, err := tx.ExecContext(ctx, statement)
				return true, err
			})
		must(t, err)

		var got string
		must(t, d.QueryRow("DELETE FROM seen RETURNING timeout").Scan(&got))
		if got != want {
			t.Errorf("after %s, the timeout before the commit is %s, want %s", statement, got, want)
		}
	}
}
