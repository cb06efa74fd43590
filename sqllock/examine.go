package sqllock

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/checkup"
)

var _ driver.Examiner = (*Driver)(nil)

// Examine is driver.Examiner.
func (d *Driver) Examine(ctx context.Context, _ time.Duration) []driver.Finding {
	var l checkup.List
	if d.life.Bad != nil {
		l.Fail("options", "correct them", "%v", d.life.Bad)
		return l
	}
	examine := d.examinePostgres
	if d.kind == MySQL {
		examine = d.examineMySQL
	}
	if err := examine(ctx, &l); err != nil {
		l.Fail("role", "see the error", "the server cannot be asked: %v", d.wrap("examine", err))
		return l
	}
	var server int64
	before := time.Now()
	if err := d.row(ctx, "SELECT "+d.sections["now"], &server); err != nil {
		l.Blind("clock", err)
	} else {
		l.Clock(time.UnixMicro(server), before, time.Now())
	}
	return l
}

// row reads one row.
func (d *Driver) row(ctx context.Context, query string, to ...any) error {
	rows, err := d.ask(ctx, query)
	return scanAll(rows, err, func(scan func(...any) error) error { return scan(to...) })
}

const lostLocks = "a crash of the server gives away locks that it had granted, while their holders still work"

func (d *Driver) examinePostgres(ctx context.Context, l *checkup.List) error {
	var standby bool
	var fsync, commit string
	if err := d.row(ctx, "SELECT pg_is_in_recovery(), current_setting('fsync'), current_setting('synchronous_commit')",
		&standby, &fsync, &commit); err != nil {
		return err
	}
	if standby {
		l.Fail("role", "name the primary (with several hosts in the URL: target_session_attrs=read-write)",
			"this server is a standby: it takes no locks")
	} else {
		l.Fine("role", "the server is a primary")
	}
	const durable = "set fsync and synchronous_commit to on, if only for pawl's user"
	switch {
	case fsync != "on":
		l.Warn("persistence", durable, "fsync is off: %s, and may lose the whole database", lostLocks)
	case commit == "off":
		l.Warn("persistence", durable, "synchronous_commit is off: %s", lostLocks)
	default:
		l.Fine("persistence", "each lock is on disk before it is given")
	}
	var copies int
	var wait string
	if err := d.row(ctx, "SELECT count(*), current_setting('synchronous_standby_names') FROM pg_stat_replication",
		&copies, &wait); err != nil {
		l.Blind("replicas", err)
	} else if copies > 0 && wait == "" {
		lagging(l, copies, "synchronous_standby_names")
	}
	d.examineTables(ctx, l, `SELECT coalesce(string_agg(oid::regclass::text, ', '), '') FROM pg_class
		WHERE relpersistence <> 'p' AND oid IN (SELECT to_regclass(t) FROM unnest(ARRAY[%s]) AS t)`,
		"not logged: %s. A crash empties them, and a standby has nothing in them: "+
			"all locks are free then, and tokens begin anew",
		"ALTER TABLE … SET LOGGED")
	if _, is := d.db.Driver().(*stdlib.Driver); is && d.sessions.Load() == unknownSessions {
		if err := d.findPooler(ctx); err != nil {
			l.Blind("pooler", err)
			return nil
		}
	}
	if d.sessions.Load() == othersSessions {
		l.Warn("pooler",
			"connect to the server itself, or let the pooler give pawl's user sessions of its own (pool_mode=session)",
			"a pooler shares sessions among its clients: waiters are not notified, "+
				"and get a lock later than they could")
	} else {
		l.Fine("pooler", "each connection has a session of its own")
	}
	return nil
}

func lagging(l *checkup.List, copies int, setting string) {
	l.Warn("replicas", "have the server wait for a replica ("+setting+
		"), or protect what matters with fencing tokens (package fence)",
		"%d replicas get each lock a little later: a fail-over gives away those that it did not get, "+
			"while their holders still work", copies)
}

// examineTables finds tables that lose locks. query returns them, why says what is wrong with them.
func (d *Driver) examineTables(ctx context.Context, l *checkup.List, query, why, remedy string) {
	var names []string
	for _, t := range tables(d.opts) {
		if d.kind == PostgreSQL {
			t = d.kind.Quote(t)
		}
		names = append(names, "'"+strings.ReplaceAll(t, "'", "''")+"'")
	}
	var bad string
	err := d.row(ctx, fmt.Sprintf(query, strings.Join(names, ", ")), &bad)
	switch {
	case err != nil:
		l.Blind("tables", err)
	case bad != "":
		l.Fail("tables", remedy, why, bad)
	default:
		l.Fine("tables", "the tables outlive a crash")
	}
}

func (d *Driver) examineMySQL(ctx context.Context, l *checkup.List) error {
	var readOnly, flush, galera int
	if err := d.row(ctx, "SELECT @@global.read_only, @@global.innodb_flush_log_at_trx_commit", &readOnly,
		&flush); err != nil {
		return err
	}
	if readOnly != 0 {
		l.Fail("role", "name the primary", "this server is read-only, as replicas are: it takes no locks")
	} else {
		l.Fine("role", "the server takes writes")
	}
	if flush != 1 {
		l.Warn("persistence", "set innodb_flush_log_at_trx_commit to 1", "innodb_flush_log_at_trx_commit is %d: %s",
			flush, lostLocks)
	} else {
		l.Fine("persistence", "each lock is on disk before it is given")
	}
	var copies int
	var name, semi string
	err := d.row(ctx, "SELECT count(*) FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'", &copies)
	if err == nil {
		err = d.row(ctx,
			"SHOW GLOBAL STATUS WHERE variable_name IN ('Rpl_semi_sync_master_status', "+
				"'Rpl_semi_sync_source_status') AND value = 'ON'", &name, &semi)
	}
	if err != nil {
		l.Blind("replicas", err)
	} else if copies > 0 && semi == "" {
		lagging(l, copies, "semi-synchronous replication")
	}
	d.examineTables(ctx, l, `SELECT coalesce(group_concat(table_name, ' is ', engine SEPARATOR ', '), '')
		FROM information_schema.tables
		WHERE table_schema = database() AND engine <> 'InnoDB' AND table_name IN (%s)`,
		"%s: locks need transactions and rows that outlive a crash, which only InnoDB has",
		"ALTER TABLE … ENGINE=InnoDB")
	err = d.row(ctx,
		"SELECT count(*) FROM information_schema.processlist WHERE user = 'system user' AND state LIKE 'wsrep%'",
		&galera)
	if err == nil && galera > 0 {
		l.Warn("cluster", "let all processes use one node, or protect what matters with fencing tokens",
			"this is a node of a Galera cluster: two nodes can give away one name, "+
				"and one of them fails when it commits")
	}
	return nil
}
