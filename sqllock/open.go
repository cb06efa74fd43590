package sqllock

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/pawl-lock/pawl/sqllock/internal/location"
)

// Open makes a driver with a pool of its own, which Close closes, and creates the tables that do not exist yet. opts
// may be nil. ctx bounds the opening only.
//
//	postgres://user:password@host:5432/database   parameters as pgx knows them, such as ?sslmode=verify-full
//	mysql://user:password@host:3306/database      also MariaDB; parameters as go-sql-driver/mysql knows them, such as
//	                                              ?tls=true, and ?socket=/run/mysqld/mysqld.sock
//
// A server on another machine must prove who it is, unless sslmode or tls says otherwise: a URL without them means
// sslmode=verify-full or tls=true. Whom to trust is the system's choice, or that of the environment variable
// SSL_CERT_FILE.
//
// Bytes that have a meaning in URLs are written as %XX. The database must exist. Errors never show the URL, since it
// carries a password.
func Open(ctx context.Context, url string, opts *Options) (*Driver, error) {
	if _, err := opts.filled(); err != nil {
		return nil, err
	}
	db, kind, where, err := location.Open(url)
	if err != nil {
		return nil, fmt.Errorf("sqllock: %w", err)
	}
	d := New(db, kind, opts)
	d.owned, d.where = true, where
	if err := d.CreateSchema(ctx); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// OpenDB makes only the pool of [Open], for work beside the locks. It does no I/O.
func OpenDB(url string) (*sql.DB, error) {
	db, _, _, err := location.Open(url)
	return db, err
}
