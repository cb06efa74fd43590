package main

import (
	"context"
	"database/sql"
	"errors"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/plaintable"
	"github.com/pawl-lock/pawl/sqllock/shedlock"
)

func openRedisPlain(ctx context.Context, url string, fenced bool) (driver.Driver, error) {
	return redislock.OpenPlain(ctx, url, &redislock.PlainOptions{Fenced: fenced})
}

func newTable(db *sql.DB, mysql, shedLock bool) tableDriver {
	dialect := sqllock.PostgreSQL
	if mysql {
		dialect = sqllock.MySQL
	}
	if shedLock {
		return shedlock.New(db, dialect, &shedlock.Options{Tokens: "shedlock_tokens"})
	}
	return plaintable.New(db, dialect, &plaintable.Options{Tokens: "lock_tokens"})
}

func openFiles(string) (driver.Driver, error) { return nil, errors.ErrUnsupported }

func fenced(context.Context, request) (response, error) { return response{}, errors.ErrUnsupported }
