// Package shedlock keeps locks in ShedLock's table. It forwards to package tables.
//
// Deprecated: Use github.com/pawl-lock/pawl/sqllock/tables with the layout ShedLock.
package shedlock

import (
	"context"
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// Deprecated: Use [tables.Driver].
type Driver = tables.Driver

// Deprecated: Use [tables.ShedLock].
type Options struct {
	Table       string
	Columns     Columns
	ClientClock *time.Location
	Tokens      string
	Prefix      string
}

// Deprecated: Use the fields of [tables.ShedLock].
type Columns struct{ Name, LockUntil, LockedAt, LockedBy string }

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

func (o *Options) layout() tables.ShedLock {
	if o == nil {
		return tables.ShedLock{}
	}
	return tables.ShedLock{
		Table: o.Table, ClientClock: o.ClientClock, Tokens: o.Tokens, Prefix: o.Prefix,
		Name: o.Columns.Name, LockUntil: o.Columns.LockUntil, LockedAt: o.Columns.LockedAt, LockedBy: o.Columns.LockedBy,
	}
}
