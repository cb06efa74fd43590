package sqllock

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/pawl-lock/pawl/driver"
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
	d, err := OpenExisting(url, opts)
	if err != nil {
		return nil, err
	}
	if err := d.CreateSchema(ctx); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// OpenExisting is [Open] for tables that exist: it does no I/O and creates nothing. With it, [Driver.Inspect],
// [Driver.List], [Driver.Watch] and [Driver.Examine] need only the SELECT privilege. If the tables are missing, Examine
// reports that as a finding, and other calls return an error that matches [ErrNoTables].
func OpenExisting(url string, opts *Options) (*Driver, error) {
	if _, err := opts.filled(); err != nil {
		return nil, err
	}
	db, kind, where, err := location.Open(url)
	if err != nil {
		return nil, fmt.Errorf("sqllock: %w", err)
	}
	d := New(db, kind, opts)
	d.owned, d.where = true, where
	return d, nil
}

// OpenDB makes only the pool of [Open], for work beside the locks. It does no I/O.
func OpenDB(url string) (*sql.DB, error) {
	db, _, _, err := location.Open(url)
	return db, err
}

// Options change what [New] and [Open] do. nil, and the zero value of each field, mean the default. Two clients share
// locks if all their options are equal.
type Options struct {
	// Table is the name of the table that holds the locks. Its companions are called Table_process and Table_state.
	// Default: pawl_lock.
	Table string

	// Prefix is put before every name in the database, so that several applications can use one table.
	// Default: none.
	Prefix string
}

const longestTable = 48 // leaves room for "_process" in every database's limit for identifiers

func (o *Options) filled() (Options, error) {
	f := *cmp.Or(o, &Options{})
	f.Table = cmp.Or(f.Table, "pawl_lock")
	switch {
	case len(f.Table) > longestTable:
		return f, fmt.Errorf("sqllock: Options.Table has %d bytes: at most %d are allowed: %w", len(f.Table),
			longestTable, driver.ErrInvalid)
	case strings.ContainsRune(f.Table, 0):
		return f, fmt.Errorf("sqllock: Options.Table has a NUL byte: choose another name: %w", driver.ErrInvalid)
	}
	return f, nil
}
