package sqllock

import (
	"context"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// The server is demoted just before each statement of a cleanup. An administrator could still write to it.
func TestCleanupLeavesADemotedPrimaryAlone(t *testing.T) {
	t.Parallel()
	s := sqltest.StartMariaDB(t)
	admin := s.DB()
	checksum := func() string { return roletest.Checksum(t, admin, "pawl_lock", "pawl_lock_process", "pawl_lock_state") }
	var before string
	db, arm, promote := roletest.DemoteBefore(t, s, func() { before = checksum() })
	d := New(db, MySQL, nil)
	defer d.Close()
	if err := d.CreateSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"OFFSET", "SET floor", "l.rev IN", "FROM `pawl_lock_process` WHERE until <"} {
		for _, statement := range []string{
			"REPLACE INTO pawl_lock VALUES ('old', 'old', 1, 1, 0, 7, 0, 0, '{}')",
			"REPLACE INTO pawl_lock_process VALUES ('dead', 0)",
			"UPDATE pawl_lock_state SET floor = 0",
		} {
			if _, err := admin.Exec(statement); err != nil {
				t.Fatal(err)
			}
		}
		demoted := arm(word)
		err := d.withConn(t.Context(), "clean up", time.Minute, func(ctx context.Context, c *conn) error {
			_, err := d.cleanup.deleteUnused(ctx, c)
			return err
		})
		select {
		case <-demoted:
		default:
			t.Fatalf("no statement has %q: %v", word, err)
		}
		if after := checksum(); after != before {
			t.Errorf("demoted before %q: cleanup has changed %s to %s", word, before, after)
		}
		promote()
	}
}
