// Package plaintable keeps locks in the table distributed_lock. It forwards to package tables.
//
// Deprecated: Use github.com/pawl-lock/pawl/sqllock/tables with the layout Plain.
package plaintable

import (
	"context"
	"database/sql"

	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// Deprecated: Use [tables.Driver].
type Driver = tables.Driver

// Deprecated: Use [tables.Plain].
type Options struct {
	Table   string
	Columns Columns
	UTC     bool
	Tokens  string
	Prefix  string
}

// Deprecated: Use the fields of [tables.Plain].
type Columns struct{ LockKey, LockValue, ExpireTime string }

// Deprecated: Use [tables.New].
func New(db *sql.DB, dialect sqllock.Dialect, opts *Options) *Driver {
	return tables.New(db, dialect, opts.layout())
}

// Deprecated: Use [tables.Open].
func Open(ctx context.Context, url string, opts *Options) (*Driver, error) {
	return tables.Open(ctx, url, opts.layout())
}

// Deprecated: Use [tables.Schema].
func Schema(dialect sqllock.Dialect, opts *Options) (string, error) {
	return tables.Schema(dialect, opts.layout())
}

func (o *Options) layout() tables.Plain {
	if o == nil {
		return tables.Plain{}
	}
	return tables.Plain{
		Table: o.Table, UTC: o.UTC, Tokens: o.Tokens, Prefix: o.Prefix,
		LockKey: o.Columns.LockKey, LockValue: o.Columns.LockValue, ExpireTime: o.Columns.ExpireTime,
	}
}
