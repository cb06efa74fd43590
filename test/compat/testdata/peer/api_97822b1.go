package main

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

func openRedisPlain(ctx context.Context, url string, fenced bool) (driver.Driver, error) {
	return plain.Open(ctx, url, &plain.Options{Fenced: fenced})
}

func newTable(db *sql.DB, dialect fence.Dialect, shedLock bool) tableDriver {
	if shedLock {
		return tables.New(db, dialect, tables.ShedLock{Tokens: "shedlock_tokens"})
	}
	return tables.New(db, dialect, tables.Plain{Tokens: "lock_tokens"})
}

func openFiles(dir string) (driver.Driver, error) { return filelock.Open(dir, nil) }

// fenced runs an empty transaction under fence.Do and returns the token that it claimed.
func fenced(ctx context.Context, q request) (r response, err error) {
	err = fence.Do(ctx, db, locks.Mutex(q.Name), func(ctx context.Context, _ *sql.Tx) error {
		r.Token = tokenIn(ctx, q.Name)
		return nil
	})
	return r, err
}

// tick runs the tick of a schedule at the Unix time q.Token, unless it has been run.
func tick(ctx context.Context, q request) (response, error) {
	at := time.Unix(q.Token, 0)
	turn, err := locks.ScheduleOn(q.Name, hourly(at)).Try(ctx, at)
	if errors.Is(err, pawl.ErrHeld) {
		return response{}, nil
	} else if err != nil {
		return response{}, err
	}
	return response{Ran: true}, turn.End(true)
}
