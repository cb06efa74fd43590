package plain_test

import (
	"database/sql"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
	"github.com/pawl-lock/pawl/sqllock/internal/vanishtest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// TestServer has the tests that share a server, each with a table of its own.
func TestServer(t *testing.T) {
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		opts := tables.Plain{Table: "locks", Tokens: "lock_tokens"}
		db.Create(t, opts)
		t.Run("late_commits", func(t *testing.T) {
			rowtest.LateCommits(t, db, func(url string) driver.Driver { return rowtest.Open(t, url, opts) })
		})
		t.Run("vanished host", func(t *testing.T) {
			vanishtest.Run(t, db.Server, func(url string) driver.Driver { return rowtest.Open(t, url, opts) })
		})
		t.Run("forgotten_connections", func(t *testing.T) {
			vanishtest.ForgottenConnections(t, db.Server, func(pool *sql.DB) driver.Driver { return onPool(t, db, pool, opts) })
		})
		t.Run("own_pool", func(t *testing.T) {
			vanishtest.OwnPool(t, db.Server, func(url string) driver.Driver { return rowtest.Open(t, url, opts) })
		})
		t.Run("demoted", func(t *testing.T) { testDemotedConnectionsAreReplaced(t, db, opts) })
		t.Run("demoted_observer", func(t *testing.T) { testObserverLeavesDemotedPrimary(t, db) })
		t.Run("read_only", func(t *testing.T) {
			layout := tables.Plain{Table: "refusals"}
			db.Create(t, layout)
			roletest.Refusals(t, db.Server, func(url string) driver.Driver { return rowtest.Open(t, url, layout) })
		})
		t.Run("locked_rows", func(t *testing.T) {
			rowtest.LockedRows(t, db, rowtest.Open(t, db.URL, opts), "locks", "lock_key")
		})
		t.Run("load", func(t *testing.T) { testRenewalBesideAcquisitions(t, db) })
		t.Run("simultaneous", func(t *testing.T) { testOneOfSimultaneousTriesWins(t, db) })
		t.Run("peers", func(t *testing.T) { testOtherProgramsAreExcluded(t, db, false) })
		t.Run("peers_in_UTC", func(t *testing.T) { testOtherProgramsAreExcluded(t, db, true) })
		t.Run("zones", func(t *testing.T) { testZones(t, db) })
		t.Run("cleanup", func(t *testing.T) { testCleanupDeletesExpiredRows(t, db) })
		t.Run("cleanup_leaves_other_rows", func(t *testing.T) { testCleanupLeavesOtherRows(t, db) })
		t.Run("other_columns", func(t *testing.T) { testOtherColumnNamesAndTypesWork(t, db) })
		t.Run("free_rows", func(t *testing.T) { testRowThatIsFreedByUpdateIsNotTakenOver(t, db) })
		t.Run("wider_table", func(t *testing.T) { testRowOfAWiderLockTableIsDeleted(t, db) })
		t.Run("privileges", func(t *testing.T) { testDocumentedPrivilegesAreEnough(t, db) })
		t.Run("lost_response", func(t *testing.T) { testLostResponseToRelease(t, db) })
		if db.Name == "PostgreSQL" {
			t.Run("pooler", func(t *testing.T) { testLocksWorkThroughAPooler(t, db, opts) })
			t.Run("listener", func(t *testing.T) { testListenerOfThePoolYields(t, db, opts) })
		}
		if db.Name == "MariaDB" {
			t.Run("sql_modes", func(t *testing.T) { testSQLModes(t, db, opts) })
			t.Run("autocommit", func(t *testing.T) { testNoWriteIsAcknowledgedWithoutAutocommit(t, db) })
			t.Run("demoted_administrator", func(t *testing.T) { testAdministratorWritesNothing(t, db) })
			t.Run("cancelled_callers", func(t *testing.T) { testCancelledCallersLeaveThePoolOpen(t, db) })
			t.Run("short_deadline", func(t *testing.T) { testShortDeadlineBlamesNoCommit(t, db) })
			t.Run("whole_seconds", func(t *testing.T) { testWholeSecondsEndNoHoldEarly(t, db) })
		}
	})
}
