package main

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/plaintable"
	"github.com/pawl-lock/pawl/sqllock/shedlock"
)

func openRedisPlain(ctx context.Context, url string, fenced bool) (driver.Driver, error) {
	return redislock.OpenPlain(ctx, url+"?layout=string", &redislock.PlainOptions{Fenced: fenced})
}

func newTable(db *sql.DB, of fence.Dialect, shedLock bool) tableDriver {
	dialect := sqllock.PostgreSQL
	switch of {
	case fence.MySQL:
		dialect = sqllock.MySQL
	case fence.SQLite:
		dialect = sqllock.SQLite
	}
	if shedLock {
		return shedlock.New(db, dialect, &shedlock.Options{Tokens: "shedlock_tokens"})
	}
	return plaintable.New(db, dialect, &plaintable.Options{Tokens: "lock_tokens"})
}

func openFiles(string) (driver.Driver, error) { return nil, errors.ErrUnsupported }

func fenced(context.Context, request) (response, error) { return response{}, errors.ErrUnsupported }

// tick runs the tick of a schedule at the Unix time q.Token. This release has no Schedule.Try, so it runs a plan whose
// only tick is due at once.
func tick(ctx context.Context, q request) (r response, err error) {
	err = locks.ScheduleOn(q.Name, &singleTick{at: time.Unix(q.Token, 0)}).Run(ctx, func(context.Context) error {
		r.Ran = true
		return nil
	})
	return r, err
}

type singleTick struct {
	at   time.Time
	used bool
}

func (p *singleTick) Next(time.Time) time.Time {
	if p.used {
		return time.Time{}
	}
	p.used = true
	return p.at
}
