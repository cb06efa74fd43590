package doctor

import (
	"context"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
)

// This file checks the settings of PostgreSQL that could lose a lock. It gets only the settings that the statement
// "settings" in sqllock/postgres.sql lists, so add a new one there too.

// ExaminePostgres checks the server's role, durability and replication.
func (db Database) ExaminePostgres(ctx context.Context, l *checkup.List) {
	s, err := db.settings(ctx, "settings")
	if err != nil {
		for _, check := range []string{"role", "persistence", "replicas"} {
			CannotTell(l, check, MorePrivileges, err)
		}
		return
	}

	switch {
	case s["standby"] == "true":
		l.Fail("role", "name the primary (with several hosts in the URL: target_session_attrs=read-write)",
			"this server is a standby: it grants no locks")
	case s["transaction_read_only"] == "on":
		l.Fail("role", "name the primary, or turn default_transaction_read_only off",
			"this session is read-only: it can acquire no locks")
	default:
		l.Fine("role", "the server is a primary")
	}

	if s["fsync"] != "on" {
		l.Warn("persistence", "set fsync to on in the server's configuration",
			"fsync is off: %s, and may lose the whole database", lostLocks)
	} else {
		l.Fine("persistence", "each lock is on disk before it is granted")
	}

	commitsWait := s["synchronous_commit"] != "local" && s["synchronous_commit"] != "off"
	var replicas int
	switch err := db.query(ctx, "replicas", into(&replicas)); {
	case err != nil:
		CannotTell(l, "replicas", MorePrivileges, err)
	case replicas == 0:
	case s["synchronous_standby_names"] == "":
		warnOfLag(l, replicas, "synchronous_standby_names")
	case !commitsWait:
		warnOfLag(l, replicas, "synchronous_commit = on")
	}

	replicates := s["max_wal_senders"] != "0" // Otherwise the server ignores synchronous_standby_names.
	if commitsWait && replicates && s["standby"] != "true" {
		db.examineStandbys(ctx, l, s["synchronous_standby_names"])
	}
}
