package fence_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// earlySnapshots models two documented rules of TiDB on InnoDB: BEGIN takes the snapshot, and SHOW STATUS has no
// variables of InnoDB.
type earlySnapshots struct {
	sqltx.DB[*sql.Tx]
	afterBegin func()
}

func (p earlySnapshots) Row(ctx context.Context, query string, args []any, into ...any) error {
	if strings.HasPrefix(query, "SHOW GLOBAL STATUS") {
		return sql.ErrNoRows
	}
	return p.DB.Row(ctx, query, args, into...)
}

func (p earlySnapshots) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	user, tx, err := p.DB.Begin(ctx, level)
	if err != nil {
		return nil, nil, err
	}
	if _, err := tx.Exec(ctx, "START TRANSACTION WITH CONSISTENT SNAPSHOT"); err != nil {
		tx.Rollback()
		return nil, nil, err
	}
	p.afterBegin()
	return user, tx, nil
}

// snapshotAtBegin checks that Do reads what a paused holder commits between Do's BEGIN and its claim.
func (d *database) snapshotAtBegin(t *testing.T) {
	locks := newLocks(t)
	locks.Mutex("early").Do(t.Context(), func(context.Context) error { return nil }) // so that Do's token exceeds 1
	d.exec(t, "INSERT INTO stock VALUES ('early', 10)")
	paused := d.begin(t, sql.LevelDefault)
	d.sell(t, paused, "early", hold("paused", 1), 9)

	db := d.server.DB() // Do examines each pool once.
	pool := earlySnapshots{sqltx.Std(db), func() { paused.Commit() }}
	err := fence.DoIn(t.Context(), pool, fence.Table{}, locks.Mutex("early"), func(ctx context.Context, tx *sql.Tx) error {
		n, err := d.left(ctx, tx, "early")
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, "UPDATE stock SET n = ? WHERE item = 'early'", n-1)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if n := d.stock(t, "early"); n != 8 {
		t.Errorf("VIOLATION: %d are left of 10 after two were sold", n)
	}
	t.Run("claims", (&database{DB: db, Table: d.Table}).doClaims)
}

// statements checks what Do sends to MySQL or MariaDB besides BEGIN and COMMIT: the claim, and a savepoint's two. A
// binary log of statements needs the claim of three, whose writes do not depend on the server's role.
func (d *database) statements(t *testing.T) {
	for logFormat, want := range map[string]int{"ROW": 6, "MIXED": 6, "STATEMENT": 8} {
		db, err := sql.Open("mysql", d.server.DSN+"?binlog_format="+logFormat)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		db.SetMaxOpenConns(1)
		lock := newLocks(t).Mutex(t.Name() + logFormat)
		var counts [2]int
		for i := range counts {
			err := fence.Do(t.Context(), db, lock, func(ctx context.Context, tx *sql.Tx) error {
				return tx.QueryRowContext(ctx, "SHOW SESSION STATUS LIKE 'Questions'").Scan(new(string), &counts[i])
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if n := counts[1] - counts[0]; n != want {
			t.Errorf("%s: a transaction with one statement of its own has %d, want %d", logFormat, n, want)
		}
	}
}
