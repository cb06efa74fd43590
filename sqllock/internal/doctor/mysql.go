package doctor

import (
	"context"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
	"github.com/pawl-lock/pawl/sqllock/internal/mysqlserver"
)

// This file checks the settings of MySQL and MariaDB that could lose a lock.

// ExamineMySQL checks the server's role, durability, cluster and replication.
func (db Database) ExamineMySQL(ctx context.Context, l *checkup.List, product mysqlserver.Product) {
	s, err := db.settings(ctx, "settings")
	if err != nil {
		for _, check := range []string{"role", "persistence", "cluster", "replicas"} {
			CannotTell(l, check, MorePrivileges, err)
		}
		return
	}
	on := func(name string) bool { return s[name] != "" && s[name] != "OFF" && s[name] != "0" }

	var galera map[string]string
	if on("wsrep_on") {
		galera, err = db.settings(ctx, "galera_ready")
	}
	switch {
	case on("read_only") || on("innodb_read_only") || on("transaction_read_only") || on("tx_read_only"):
		l.Fail("role", "name the primary", "this server or session is read-only, as replicas are: it grants no locks")
	case err != nil:
		CannotTell(l, "role", MorePrivileges, err)
	case galera["wsrep_ready"] == "OFF", strings.HasPrefix(s["wsrep_reject_queries"], "ALL"):
		l.Fail("role", "name a node of the cluster's primary component",
			"this Galera node is not ready or rejects queries: it grants no locks")
	default:
		l.Fine("role", "the server is not read-only")
		db.examineSources(ctx, l, product)
	}

	switch flush := s["innodb_flush_log_at_trx_commit"]; {
	case flush == "":
		CannotTell(l, "persistence", "check how this server flushes commits",
			"it has no innodb_flush_log_at_trx_commit")
	case flush != "1" && flush != "3": // MariaDB's 3 flushes even more often.
		l.Warn("persistence", "set innodb_flush_log_at_trx_commit to 1", "innodb_flush_log_at_trx_commit is %s: %s",
			flush, lostLocks)
	case on("log_bin") && s["sync_binlog"] != "1":
		l.Warn("persistence", "set sync_binlog to 1", "there is a binary log, and sync_binlog is %s: %s",
			s["sync_binlog"], lostLocks)
	default:
		l.Fine("persistence", "each lock is on disk before it is granted")
	}

	if on("wsrep_on") {
		l.Warn("cluster", "let all processes use one node, or protect the resource with fencing tokens",
			"this is a node of a Galera cluster: writes on two nodes conflict only when they commit, "+
				"and reads may be stale")
	}
	if s["group_replication_group_name"] != "" {
		examineGroup(s, l)
	}
	if on("log_bin") && s["binlog_format"] == "STATEMENT" {
		l.Fail(checkup.BinaryLog, sqlkit.StatementLogRemedy, sqlkit.StatementLogDanger)
	}
	if on("log_bin") { // Without a binary log there are no replicas.
		db.examineReplicas(ctx, l)
	}
}

// examineGroup warns if a member of Group Replication can accept writes before it has applied those of another member.
func examineGroup(settings map[string]string, l *checkup.List) {
	switch {
	case settings["group_replication_single_primary_mode"] == "OFF":
		l.Warn("cluster", "switch the group to a single primary",
			"this group has several primaries: fenced transactions on two members can lose an update")
	case settings["group_replication_consistency"] == "EVENTUAL":
		l.Warn("cluster", "set group_replication_consistency to BEFORE_ON_PRIMARY_FAILOVER on all members",
			"group_replication_consistency is EVENTUAL: a fenced transaction can lose an update when you change the primary")
	}
}

func (db Database) examineReplicas(ctx context.Context, l *checkup.List) {
	var replicas int
	var visible bool
	semiSync, err := db.settings(ctx, "semi_sync")
	if err == nil {
		err = db.query(ctx, "replicas", into(&replicas, &visible))
	}
	switch {
	case err != nil:
		CannotTell(l, "replicas", MorePrivileges, err)
	case len(semiSync) > 0:
		db.examineSemiSync(ctx, l)
	case replicas > 0:
		warnOfLag(l, replicas, "semi-synchronous replication")
	case !visible:
		CannotTell(l, "replicas", MorePrivileges, "only a user with the PROCESS privilege sees the replicas")
	}
}
