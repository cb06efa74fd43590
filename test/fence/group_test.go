package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// The statements of a successful Do, by their first words.
const (
	claimFirst     = "INSERT SAVEPOINT work RELEASE"
	savepointFirst = "SELECT SAVEPOINT INSERT work RELEASE"
)

func TestOrderOfClaimAndSavepoint(t *testing.T) {
	t.Parallel()
	t.Run("MariaDB", func(t *testing.T) {
		wantStatements(t, sqltx.Std(openMariaDB(t).DB), claimFirst)
		if sqltest.UsesMySQL() { // MariaDB has no Group Replication.
			t.Run("member of a group", groupMember)
		}
	})
}

// groupMember tests Do on one MySQL server that is configured for Group Replication, but has not joined a group.
func groupMember(t *testing.T) {
	s := sqltest.StartMySQL(t, "--plugin-load-add=group_replication.so", "--group-replication-start-on-boot=OFF")
	d := prepare(t, &database{DB: s.DB(), Table: fence.Table{Dialect: fence.MySQL}, server: s})
	wantStatements(t, sqltx.Std(s.DB()), claimFirst) // The plugin alone changes nothing.

	d.exec(t, "SET GLOBAL group_replication_group_name = 'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa'")
	wantStatements(t, sqltx.Std(s.DB()), savepointFirst)
	wantStatements(t, interruptedCheck{sqltx.Std(s.DB())}, savepointFirst)

	t.Run("reads what the claim waited for", d.readsAfterTheClaim)
	t.Run("reads a late commit", func(t *testing.T) { d.readsALateCommit(t, sqltx.Std(s.DB())) })
	t.Run("claims", d.doClaims)
	t.Run("outcomes", d.doOutcomes)
}

// A query cache takes a snapshot for each query that it may store, unless a row of the table is locked. The order for a
// group can meet one on a server that refuses to say whether it is a member.
func TestGroupOrderWithAQueryCache(t *testing.T) {
	t.Parallel()
	t.Run("MariaDB", func(t *testing.T) {
		var args []string
		if !sqltest.UsesMySQL() { // MySQL has no query cache.
			args = []string{"--query-cache-type=1", "--query-cache-size=16M"}
		}
		s := sqltest.StartMariaDB(t, args...)
		d := prepare(t, &database{DB: s.DB(), Table: fence.Table{Dialect: fence.MySQL}, server: s})
		wantStatements(t, interruptedCheck{sqltx.Std(s.DB())}, savepointFirst)

		d.readsALateCommit(t, interruptedCheck{sqltx.Std(s.DB())})
	})
}

// wantStatements checks two calls of Do with a new pool. The second one must not examine the server again.
func wantStatements(t *testing.T, db sqltx.DB[*sql.Tx], want string) {
	t.Helper()
	pool := &recordingPool{DB: db}
	lock := newLocks(t).Mutex("order")

	for call := range 2 {
		pool.words, pool.outside = nil, 0
		err := fence.DoIn(t.Context(), pool, fence.Table{}, lock, func(context.Context, *sql.Tx) error {
			pool.record("work")
			return nil
		})
		if got := strings.Join(pool.words, " "); err != nil || got != want {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
		if call > 0 && pool.outside > 0 {
			t.Errorf("the second call has sent %d queries outside its transaction", pool.outside)
		}
	}
}

// readsAfterTheClaim checks that no statement before the claim takes the transaction's snapshot.
func (d *database) readsAfterTheClaim(t *testing.T) {
	d.exec(t, "INSERT INTO stock VALUES ('awaited', 10)")
	paused := d.begin(t, sql.LevelDefault)
	d.sell(t, paused, "awaited", hold("paused", 1), 9)

	var read int
	lock, done := newLocks(t).Mutex("awaited"), make(chan error, 1)
	go func() {
		done <- fence.Do(t.Context(), d.DB, lock, func(ctx context.Context, tx *sql.Tx) (err error) {
			read, err = d.left(ctx, tx, "awaited")
			return err
		})
	}()
	testkit.Eventually(t, "the claim waits for the row", func() bool {
		var waits int
		d.QueryRow("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").Scan(new(string), &waits)
		return waits > 0
	})

	if err := errors.Join(paused.Commit(), <-done); err != nil {
		t.Fatal(err)
	}
	if read != 9 {
		t.Errorf("VIOLATION: the function has read %d after the previous holder committed 9", read)
	}
}

// readsALateCommit lets a holder that has lost its lock claim and commit just before the claim of Do, which is legal.
func (d *database) readsALateCommit(t *testing.T, db sqltx.DB[*sql.Tx]) {
	d.exec(t, "INSERT INTO stock VALUES ('late', 10)")
	pool := overtakenPool{db, sync.OnceFunc(func() {
		late := d.begin(t, sql.LevelDefault)
		d.sell(t, late, "late", hold("late", 1), 9)
		if err := late.Commit(); err != nil {
			t.Fatal(err)
		}
	})}

	var read int
	err := fence.DoIn(t.Context(), pool, fence.Table{}, newLocks(t).Mutex("late"), func(ctx context.Context, tx *sql.Tx) (err error) {
		read, err = d.left(ctx, tx, "late")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if read != 9 {
		t.Errorf("VIOLATION: the function has read %d after the previous holder committed 9", read)
	}
}

// overtakenPool calls a function before each claim of its transactions.
type overtakenPool struct {
	sqltx.DB[*sql.Tx]
	beforeClaim func()
}

func (p overtakenPool) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	user, tx, err := p.DB.Begin(ctx, level)
	return user, overtakenTx{tx, p.beforeClaim}, err
}

type overtakenTx struct {
	sqltx.Tx
	beforeClaim func()
}

func (tx overtakenTx) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	if strings.HasPrefix(query, "INSERT") {
		tx.beforeClaim()
	}
	return tx.Tx.Exec(ctx, query, args...)
}

// interruptedCheck is a pool whose query for the group fails, as after KILL QUERY.
type interruptedCheck struct{ sqltx.DB[*sql.Tx] }

func (p interruptedCheck) Row(ctx context.Context, query string, args []any, into ...any) error {
	if strings.Contains(query, "group_replication") {
		return &mysql.MySQLError{Number: 1317, Message: "Query execution was interrupted"}
	}
	return p.DB.Row(ctx, query, args, into...)
}

// recordingPool records the statements that pawl itself sends.
type recordingPool struct {
	sqltx.DB[*sql.Tx]
	words   []string // the first word of each statement in a transaction
	outside int      // the number of other queries
}

func (p *recordingPool) record(statement string) {
	p.words = append(p.words, strings.Fields(statement)[0])
}

func (p *recordingPool) Row(ctx context.Context, query string, args []any, into ...any) error {
	p.outside++
	return p.DB.Row(ctx, query, args, into...)
}

func (p *recordingPool) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	user, tx, err := p.DB.Begin(ctx, level)
	return user, recordingTx{tx, p}, err
}

type recordingTx struct {
	sqltx.Tx
	pool *recordingPool
}

func (tx recordingTx) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	tx.pool.record(query)
	return tx.Tx.Exec(ctx, query, args...)
}

func (tx recordingTx) Row(ctx context.Context, query string, args []any, into ...any) error {
	tx.pool.record(query)
	return tx.Tx.Row(ctx, query, args, into...)
}
