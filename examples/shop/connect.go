package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/sqllock"
)

// idleLimit is how long the server keeps an idle transaction. Without it, a replica that is paused inside one would
// keep its rows locked, and stop the sale even after its lease has expired.
const idleLimit = lockTTL

// errBadURL replaces the error of a parser, which can quote the password.
var errBadURL = errors.New("-db must be mysql://USER:PASSWORD@HOST/DATABASE or postgres://USER:PASSWORD@HOST/DATABASE, " +
	"with valid parameters, and with special characters written as %XX")

// openBackend opens the backend of the locks.
func openBackend(ctx context.Context, cfg config) (driver.Driver, error) {
	switch {
	case cfg.redis != "":
		return redislock.Open(ctx, cfg.redis, nil)
	case cfg.db != "":
		return sqllock.Open(ctx, cfg.db, nil) // It has its own pool, so a renewal never waits behind the requests.
	default:
		return filelock.Open(filepath.Join(cfg.dir, "locks"), nil)
	}
}

// database is a pool, and the two things that differ in the shop's SQL.
type database struct {
	*sql.DB
	idType   string // a column type that compares IDs byte by byte, as lock names are compared
	numbered bool   // placeholders are $1, $2 and so on
}

// bind adapts a statement whose placeholders are question marks.
func (db database) bind(statement string) string {
	for n := 1; db.numbered && strings.Contains(statement, "?"); n++ {
		statement = strings.Replace(statement, "?", "$"+strconv.Itoa(n), 1)
	}
	return statement
}

// openDatabase returns a pool that has not yet connected.
func openDatabase(cfg config) (database, error) {
	if cfg.db == "" {
		return openSQLite(cfg.dir)
	}

	u, err := url.Parse(cfg.db)
	if err != nil || strings.Contains(u.EscapedPath()+u.RawQuery+u.EscapedFragment(), "@") { // a password with /, ? or #
		return database{}, errBadURL
	}
	switch u.Scheme {
	case "mysql":
		return openMySQL(u)
	case "postgres", "postgresql":
		return openPostgres(u)
	default:
		return database{}, errBadURL
	}
}

func openSQLite(dir string) (database, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return database{}, fmt.Errorf("%w: choose another -dir", err)
	}
	file := url.PathEscape(filepath.Join(dir, "shop.db"))
	db, err := sql.Open("sqlite", "file:"+file+"?_txlock=immediate&_busy_timeout=5000&_journal=wal")
	if err != nil {
		return database{}, err
	}
	return database{DB: limitPool(db), idType: "TEXT"}, nil
}

// openMySQL also opens MariaDB.
func openMySQL(u *url.URL) (database, error) {
	c, err := mysql.ParseDSN("tcp(" + u.Host + ")" + u.EscapedPath() + "?" + u.Query().Encode() +
		fmt.Sprintf("&wait_timeout=%.0f", idleLimit.Seconds()))
	if err != nil {
		return database{}, errBadURL
	}
	c.User = u.User.Username()
	c.Passwd, _ = u.User.Password()
	c.InterpolateParams = true     // one round trip for each statement under the lock
	c.RejectReadOnly = true        // leave a demoted primary at once
	c.ReadTimeout = requestTimeout // A context does not interrupt a commit.

	connector, err := mysql.NewConnector(c)
	if err != nil {
		return database{}, errBadURL
	}
	return database{DB: limitPool(sql.OpenDB(connector)), idType: "VARBINARY(64)"}, nil
}

func openPostgres(u *url.URL) (database, error) {
	c, err := pgx.ParseConfig(u.String())
	if err != nil {
		return database{}, errBadURL
	}
	// PgBouncer refuses this parameter. Behind it, use ALTER ROLE … SET instead.
	c.RuntimeParams["idle_in_transaction_session_timeout"] = fmt.Sprint(idleLimit.Milliseconds())
	return database{DB: limitPool(stdlib.OpenDB(*c)), idType: "TEXT", numbered: true}, nil
}

// limitPool keeps the pool small. That is enough, since a request that waits for a lock has no connection.
func limitPool(db *sql.DB) *sql.DB {
	db.SetMaxOpenConns(10)
	db.SetMaxIdleConns(10)
	db.SetConnMaxIdleTime(idleLimit / 2) // On MySQL, idleLimit also applies outside a transaction.
	db.SetConnMaxLifetime(time.Minute)   // After a failover, the pool moves to the new primary.
	return db
}
