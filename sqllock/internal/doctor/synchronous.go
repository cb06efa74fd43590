package doctor

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
)

// This file finds a primary whose commits wait for replicas that are not connected. It serves reads as usual, but grants
// no lock. These checks report nothing about what the user may not read.
//
// A primary that needs every replica gets advice in a finding that passes, because deployments run pawl doctor --strict
// on such servers.

// neonStorage is the synchronous standby of every primary on Neon. pg_stat_replication does not list it.
const neonStorage = "walproposer"

// examineStandbys compares the connected standbys of PostgreSQL with its synchronous_standby_names. It goes by their
// names, because only a privileged user sees their sync_state.
func (db Database) examineStandbys(ctx context.Context, l *checkup.List, setting string) {
	needed, names := parseStandbyNames(setting)
	if needed == 0 || slices.Contains(names, neonStorage) {
		return
	}

	standbys, err := db.pairs(ctx, "SELECT pid::text, application_name FROM pg_stat_replication")
	if err != nil {
		return
	}
	connected := 0
	for _, standby := range standbys {
		if slices.Contains(names, "*") || slices.Contains(names, strings.ToLower(standby)) {
			connected++
		}
	}

	switch {
	case connected == needed:
		l.Fine("failover", "commits need every standby that is connected and listed in synchronous_standby_names (%s): "+
			"add one, or locks fail from the loss of any of these servers until the setting is changed", setting)
	case connected < needed:
		l.Fail(checkup.Writes, "restore the standbys, or change synchronous_standby_names",
			"every commit waits for synchronous standbys (%s), and %d of the %d needed are connected: "+
				"the server grants no locks", setting, connected, needed)
	}
}

var (
	standbyCount = regexp.MustCompile(`^\s*(?:any|first)?\s*(\d+)\s*\(`)
	standbyName  = regexp.MustCompile(`"(?:[^"]|"")*"|[^\s,()]+`)
)

// parseStandbyNames returns how many standbys a commit waits for, and the names of those that count, in lower case.
func parseStandbyNames(setting string) (needed int, names []string) {
	setting = strings.ToLower(setting)
	count := standbyCount.FindStringSubmatch(setting)
	for _, name := range standbyName.FindAllString(standbyCount.ReplaceAllString(setting, ""), -1) {
		name = strings.TrimSuffix(strings.TrimPrefix(name, `"`), `"`)
		names = append(names, strings.ReplaceAll(name, `""`, `"`))
	}
	if count == nil {
		return min(len(names), 1), names
	}
	needed, _ = strconv.Atoi(count[1])
	return needed, names
}

// maxSemiSyncWait is the longest wait for a replica that counts as a delay. After its wait, a server continues alone.
const maxSemiSyncWait = time.Minute

// semiSyncNames gives the variables of MariaDB and of both plugins of MySQL the same names.
var semiSyncNames = strings.NewReplacer("rpl_semi_sync_master_", "", "rpl_semi_sync_source_", "", "slave", "replica")

// examineSemiSync checks a MySQL or MariaDB primary whose semi-synchronous replication is on.
func (db Database) examineSemiSync(ctx context.Context, l *checkup.List) {
	values := make(map[string]string)
	for _, kind := range []string{"VARIABLES", "STATUS"} {
		pairs, err := db.pairs(ctx, "SHOW GLOBAL "+kind+" LIKE 'rpl_semi_sync_%'")
		if err != nil {
			return
		}
		for name, value := range pairs {
			values[semiSyncNames.Replace(strings.ToLower(name))] = value
		}
	}

	needed, _ := strconv.Atoi(values["wait_for_replica_count"])
	needed = max(needed, 1) // MariaDB has no such variable.
	millis, _ := strconv.ParseUint(values["timeout"], 10, 64)
	waitsLong := values["wait_no_replica"] == "ON" && millis > uint64(maxSemiSyncWait.Milliseconds())

	switch connected, err := strconv.Atoi(values["clients"]); {
	case err != nil || !waitsLong:
	case connected == needed:
		l.Fine("failover", "commits need every semi-synchronous replica: "+
			"add one, or locks fail for up to %d s after the loss of any of these servers", millis/1000)
	case connected < needed:
		l.Fail(checkup.Writes, "restore the replicas, or turn semi-synchronous replication off",
			"commits wait up to %d s for semi-synchronous replicas, and %d of the %d needed are connected: "+
				"the server grants no locks meanwhile", millis/1000, connected, needed)
	}
}
