package tables

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// Plain is the common hand-written lock table, in which INSERT acquires and a DELETE by key and value releases:
//
//	distributed_lock(lock_key, lock_value, expire_time)
//
// Other programs may also take over a row whose expire_time has passed, on condition that it still has. One that
// deletes by the key alone, or takes over a row that has not expired, ends pawl's hold, which learns of it at its next
// renewal.
//
// A release deletes the whole row, so the table must hold nothing but locks. An expired row without a holder shows that
// it has more, and acquiring that name is an error that matches pawl.ErrInvalid. Expired rows of pawl's own holders are
// deleted after ten minutes. In a column of whole seconds pawl's holds end up to a second late, and the other programs
// need a margin of one second.
type Plain struct {
	// Table is the name of the table, as the database has it; "schema.table" names a schema too. Default:
	// distributed_lock.
	//
	// Name the schema (on MySQL, the database) here and in Tokens if connections can be in different ones, as after
	// USE or with another search_path. Otherwise a call fails if its connection finds another table than the first
	// one did, and processes whose first connections differ do not exclude each other.
	Table string

	// The names of its columns. Default: lock_key, lock_value, expire_time.
	LockKey, LockValue, ExpireTime string

	// UTC says that the others write times in UTC, such as UTC_TIMESTAMP(). Default: in the zone of the database's
	// session, such as NOW(). Either way it is the database's clock. In SQLite the clock and the default zone are the
	// machine's, and times are texts such as 2026-11-30 19:30:00.000. A time that names its zone is read in that zone.
	UTC bool

	// Tokens is the name of a table of pawl's own that holds the last fencing token of each name. All pawl clients that
	// share locks must name the same one. Default: none, and no tokens.
	Tokens string

	// Prefix is put before every name in the table. Default: none.
	Prefix string
}

func (o Plain) layout(dialect sqltx.Dialect) layout {
	l := layout{
		table: cmp.Or(o.Table, "distributed_lock"), prefix: o.Prefix, tokens: o.Tokens,
		key: cmp.Or(o.LockKey, "lock_key"), by: cmp.Or(o.LockValue, "lock_value"),
		until: cmp.Or(o.ExpireTime, "expire_time"), clock: clock{local: !o.UTC},
	}

	q := func(name string) string { return quote(dialect, name) }
	exact, timeType, index := "", "TIMESTAMP", ""
	switch dialect {
	case sqltx.MySQL:
		exact, timeType = " CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", "DATETIME(6)"
		index = fmt.Sprintf(",\n\tINDEX (%s)", q(l.until))
	case sqltx.SQLite:
		timeType, l.clock = "DATETIME", clock{zone: time.Local}
		if o.UTC {
			l.clock.zone = time.UTC
		}
	}

	l.createTable = fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (\n\t%s VARCHAR(100)%s NOT NULL PRIMARY KEY,\n"+
		"\t%s VARCHAR(100) NOT NULL,\n\t%s %s NOT NULL%s\n)",
		q(l.table), q(l.key), exact, q(l.by), q(l.until), timeType, index)

	if index == "" {
		name := l.table[strings.LastIndexByte(l.table, '.')+1:]
		index, on := name+"_expires", l.table
		if dialect == sqltx.SQLite { // The schema goes before the name of the index.
			index, on = l.table+"_expires", name
		}
		l.createIndex = fmt.Sprintf("CREATE INDEX IF NOT EXISTS %s ON %s (%s)", q(index), q(on), q(l.until))
	}
	return l
}

// ShedLock is the table of ShedLock, the scheduler lock of Spring and other Java services:
//
//	shedlock(name, lock_until, locked_at, locked_by)
//
// Its fields say how the fleet has configured it. PostgreSQL, MySQL and MariaDB are shared by both clocks of ShedLock.
//
// A row that is free stays, with a lock_until that has come, or the end of pawl's MinHold, which is ShedLock's
// lockAtLeastFor: processes of ShedLock remember which rows they have seen, and would not find the lock again. Before
// its version 7, with the clients' clocks, ShedLock frees by the name alone: a job that overran its lockAtMostFor then
// ends the hold of whoever has the lock by then, which its holder learns at its next renewal. The column takes names of
// 64 characters.
type ShedLock struct {
	// Table is the name of the table, as the database has it; "schema.table" names a schema too. Default: shedlock.
	//
	// Name the schema (on MySQL, the database) here and in Tokens if connections can be in different ones, as after
	// USE or with another search_path. Otherwise a call fails if its connection finds another table than the first
	// one did, and processes whose first connections differ do not exclude each other.
	Table string

	// The names of its columns, where they are not ShedLock's own.
	Name, LockUntil, LockedAt, LockedBy string

	// ClientClock is for services that do not say usingDbTime(): expiry is then decided by the clock of each client,
	// and written as the wall clock of this zone: time.UTC for forceUtcTimeZone(), else the default zone of their JVMs.
	// Whatever the clocks differ by is missing from, or added to, every hold; the end of summer time can prolong
	// a hold by an hour. Default: nil, which is the database's clock in UTC, as usingDbTime() has it.
	//
	// The first call returns pawl.ErrInvalid if another program has locked a row between 15 minutes and 14 hours in the
	// future, as a JVM east of this clock's zone does. One to the west cannot be recognized.
	//
	// SQLite ignores it: times are milliseconds since 1970 on the machine's clock, as sqlite-jdbc writes them.
	ClientClock *time.Location

	// Tokens is the name of a table of pawl's own that holds the last fencing token of each name. All pawl clients that
	// share locks must name the same one. Default: none, and no tokens.
	Tokens string

	// Prefix is put before every name in the table. Default: none.
	Prefix string
}

func (o ShedLock) layout(dialect sqltx.Dialect) layout {
	l := layout{
		table: cmp.Or(o.Table, "shedlock"), prefix: o.Prefix, tokens: o.Tokens,
		key: cmp.Or(o.Name, "name"), by: cmp.Or(o.LockedBy, "locked_by"), until: cmp.Or(o.LockUntil, "lock_until"),
		at: cmp.Or(o.LockedAt, "locked_at"), keepsFreeRows: true, clock: clock{zone: o.ClientClock},
	}
	exact, timeType := "", "TIMESTAMP"
	switch dialect {
	case sqltx.MySQL:
		exact, timeType = " CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", "TIMESTAMP(3)"
	case sqltx.SQLite:
		l.unixMillis, l.clock = true, clock{zone: time.UTC}
	}
	q := func(name string) string { return quote(dialect, name) }
	l.createTable = fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (\n\t%s VARCHAR(64)%s NOT NULL PRIMARY KEY,\n"+
		"\t%s %s NOT NULL,\n\t%s %s NOT NULL,\n\t%s VARCHAR(255) NOT NULL\n)",
		q(l.table), q(l.key), exact, q(l.until), timeType, q(l.at), timeType, q(l.by))
	return l
}
