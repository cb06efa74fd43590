package seckill

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"
	"strconv"
	"strings"

	_ "modernc.org/sqlite" // the driver named "sqlite"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/drivers/denial"
	"github.com/pawl-lock/pawl/sqllock"
)

// dbConfig locates the shop's database.
type dbConfig struct {
	Server string // URL of a database server; empty: use File
	File   string
	Tables string // prefix of the table names
	Conns  int    // how many connections to the server may be open
}

// shopDB is the shop's database: the stock of one item, in one or several parts, the orders, and the rejected stale
// writes. Reads see committed data; each write is one transaction.
type shopDB struct {
	// On a database server these are one pool. SQLite serializes the writes of all the shop's servers.
	read, write *sql.DB
	dialect     fence.Dialect
	tables      string
	fence       fence.Table
	sql         map[string]string // the statements, rewritten for the dialect
	unlogged    bool              // create has made the tables unlogged: see publication.go
}

// One item is on sale. Its stock is in the part whole, unless the strategy splits it.
const (
	item  = 1
	whole = 0
)

// resource is the name under which the item's stock is fenced.
const resource = "stock:1"

func dsn(path string) string {
	u := url.URL{Scheme: "file", Opaque: (&url.URL{Path: path}).EscapedPath(), RawQuery: url.Values{
		"_pragma": {"busy_timeout(20000)", "journal_mode(WAL)", "synchronous(NORMAL)"},
		"_txlock": {"immediate"},
	}.Encode()}
	return u.String()
}

func openShopDB(p dbConfig) (*shopDB, error) {
	d := &shopDB{dialect: fence.SQLite, tables: p.Tables}
	var err error
	if p.Server != "" {
		if d.dialect = fence.MySQL; backend.Kind(p.Server) == "postgres" {
			d.dialect = fence.PostgreSQL
		}
		if d.write, err = sqllock.OpenDB(p.Server); err != nil {
			return nil, err
		}
		d.read = d.write
		d.write.SetMaxOpenConns(p.Conns)
		d.write.SetMaxIdleConns(p.Conns)
	} else {
		if d.read, err = sql.Open("sqlite", dsn(p.File)); err != nil {
			return nil, err
		}
		if d.write, err = sql.Open("sqlite", dsn(p.File)); err != nil {
			d.read.Close()
			return nil, err
		}
		d.read.SetMaxOpenConns(4)
		d.read.SetMaxIdleConns(4)
		d.write.SetMaxOpenConns(1)
	}
	d.fence = fence.Table{Dialect: d.dialect, Name: d.tables + "fence"}
	d.sql = map[string]string{}
	for name, q := range statements {
		d.sql[name] = d.rewrite(q)
	}
	return d, nil
}

// statements has the SQL by name. {} stands for the table prefix.
var statements = map[string]string{
	"read":   "SELECT n, EXISTS (SELECT 1 FROM {}orders WHERE buyer = ?) FROM {}stock WHERE item = ? AND part = ?",
	"take":   "UPDATE {}stock SET n = n - 1 WHERE item = ? AND part = ? AND n > 0",
	"set":    "UPDATE {}stock SET n = ? WHERE item = ? AND part = ?",
	"order":  "INSERT INTO {}orders (buyer, server) VALUES (?, ?)",
	"refuse": "INSERT INTO {}refused (buyer, token, seen) VALUES (?, ?, ?)",
	"fill":   "INSERT INTO {}stock (item, part, n) VALUES (?, ?, ?)",
	"count":  "SELECT count(*), count(DISTINCT buyer), (SELECT count(*) FROM {}refused) FROM {}orders",
}

// rewrite inserts the table prefix into a statement, and converts its placeholders for the dialect.
func (d *shopDB) rewrite(q string) string {
	q = strings.ReplaceAll(q, "{}", d.tables)
	if d.dialect != fence.PostgreSQL {
		return q
	}
	var b strings.Builder
	n := 0
	for _, r := range q {
		if r == '?' {
			n++
			b.WriteString("$" + strconv.Itoa(n))
			continue
		}
		b.WriteRune(r)
	}
	return b.String()
}

func (d *shopDB) close() error {
	if d.read == d.write {
		return d.write.Close()
	}
	return errors.Join(d.read.Close(), d.write.Close())
}

// Table names without their prefix. lockTables are those of pawl's locks and of the strategy setnx-del.
var (
	shopTables = []string{"stock", "orders", "refused", "fence"}
	lockTables = []string{"lock", "lock_process", "lock_state", "setnx"}
)

// lockTable returns the name of the table of pawl's locks, with which those of its other two tables begin.
func (d *shopDB) lockTable() string { return d.tables + "lock" }

// create creates the tables. Orders have no unique index on the buyer: the strategy has to prevent duplicates.
func (d *shopDB) create(ctx context.Context) error {
	guard, err := d.fence.CreateTable()
	if err != nil {
		return err
	}
	id, engine, key := "INTEGER PRIMARY KEY", "", "TEXT"
	switch d.dialect {
	case fence.PostgreSQL:
		id = "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY"
	case fence.MySQL:
		id, engine, key = "BIGINT AUTO_INCREMENT PRIMARY KEY", " ENGINE=InnoDB", "VARBINARY(255)"
	}
	all := []string{
		"CREATE TABLE {}stock (item INTEGER, part INTEGER, n BIGINT NOT NULL, PRIMARY KEY (item, part))" + engine,
		"CREATE TABLE {}orders (id " + id + ", buyer BIGINT NOT NULL, server INTEGER NOT NULL)" + engine,
		"CREATE INDEX {}orders_buyer ON {}orders (buyer)",
		"CREATE TABLE {}refused (id " + id + ", buyer BIGINT NOT NULL, token BIGINT NOT NULL, seen BIGINT NOT NULL)" +
			engine,
		guard,
		"CREATE TABLE {}setnx (k " + key + " PRIMARY KEY, until BIGINT NOT NULL)" + engine,
	}

	if d.dialect == fence.PostgreSQL {
		d.unlogged, err = d.mayPublishNewTables(ctx)
		if err != nil {
			return fmt.Errorf("make the shop's tables: %w", explainDenied(err))
		}
	}

	// The driver would create ordinary tables for its locks. On MySQL it would refuse a binary log of statements, for the
	// sake of a failover that these tables need not survive.
	if d.unlogged || d.dialect == fence.MySQL {
		locks, err := sqllock.Schema(d.dialect, &sqllock.Options{Table: d.lockTable()})
		if err != nil {
			return err
		}
		all = append(all, strings.Split(strings.TrimSuffix(locks, ";\n"), ";\n")...)
	}
	if d.unlogged {
		all = asUnlogged(all)
	}

	for _, q := range all {
		if _, err := d.write.ExecContext(ctx, d.rewrite(q)); err != nil {
			return fmt.Errorf("make the shop's tables: %w", explainDenied(err))
		}
	}
	return nil
}

// explainDenied wraps a rejected login or a missing privilege in fs.ErrPermission, with advice. Other errors are
// returned unchanged.
func explainDenied(err error) error {
	if denial.IsSQLPrivilege(err) {
		return fmt.Errorf("this user may not create tables, and a sale has its stock in tables of its own, which it "+
			"drops at its end: grant CREATE (and on MySQL DROP and INDEX too) on a database for trials: %w: %w",
			fs.ErrPermission, err)
	}

	if advice := denial.SQL(err); advice != "" {
		return fmt.Errorf("%s: %w: %w", advice, fs.ErrPermission, err)
	}
	return err
}

// fill empties the tables and sets the stock to n, spread evenly over the parts.
func (d *shopDB) fill(ctx context.Context, n, parts int) error {
	for _, t := range shopTables {
		if _, err := d.write.ExecContext(ctx, "DELETE FROM "+d.tables+t); err != nil {
			return err
		}
	}
	for part := range parts {
		if _, err := d.write.ExecContext(ctx, d.sql["fill"], item, part, (n+parts-1-part)/parts); err != nil {
			return err
		}
	}
	return nil
}

// drop removes the shop's tables and the lock tables. It returns the first error.
func (d *shopDB) drop(ctx context.Context) error {
	var first error
	for _, t := range slices.Concat(lockTables, shopTables) {
		if _, err := d.write.ExecContext(ctx, "DROP TABLE IF EXISTS "+d.tables+t); first == nil {
			first = err
		}
	}
	return first
}

// querier is a *sql.DB or a *sql.Tx.
type querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// readStock reads the stock of a part, and whether the buyer has an order.
func (d *shopDB) readStock(ctx context.Context, q querier, part int, buyer uint32) (left int, has bool, err error) {
	err = q.QueryRowContext(ctx, d.sql["read"], buyer, item, part).Scan(&left, &has)
	return left, has, err
}

// inTx runs f in a write transaction, which is rolled back when f returns an error.
func (d *shopDB) inTx(ctx context.Context, f func(tx *sql.Tx) error) error {
	tx, err := d.write.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// decrement checks and reduces the stock in one statement. It returns false if nothing is left.
func (d *shopDB) decrement(ctx context.Context, tx *sql.Tx, part int) (bool, error) {
	r, err := tx.ExecContext(ctx, d.sql["take"], item, part)
	if err != nil {
		return false, err
	}
	n, err := r.RowsAffected()
	return n > 0, err
}

// set writes the stock that the caller computed from what it read.
func (d *shopDB) set(ctx context.Context, tx *sql.Tx, part, left int) error {
	_, err := tx.ExecContext(ctx, d.sql["set"], left, item, part)
	return err
}

func (d *shopDB) order(ctx context.Context, tx *sql.Tx, buyer uint32, server int) error {
	_, err := tx.ExecContext(ctx, d.sql["order"], buyer, server)
	return err
}

// recordStale records a write that fencing rejected.
func (d *shopDB) recordStale(ctx context.Context, buyer uint32, stale *fence.StaleError) error {
	return d.inTx(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, d.sql["refuse"], buyer, stale.Token, stale.Seen)
		return err
	})
}

// count has the totals of a finished sale.
type count struct {
	orders, buyers, refused int
}

func (d *shopDB) count(ctx context.Context) (c count, err error) {
	err = d.read.QueryRowContext(ctx, d.sql["count"]).Scan(&c.orders, &c.buyers, &c.refused)
	return c, err
}
