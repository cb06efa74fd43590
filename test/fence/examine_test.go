package fence_test

import (
	"database/sql"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/sqllock"
)

// This file tests what pawl doctor finds about the tables of fence and record.

// wantFinding checks the finding of a user, and returns its remedy. An empty text wants no finding.
func (d *database) wantFinding(t *testing.T, user, check string, level driver.Level, text string) (remedy string) {
	t.Helper()
	db := d.DB
	if user != "" {
		var err error
		db, err = sql.Open(d.server.Driver, strings.Replace(d.server.DSN, "pawl:", user+":", 1))
		must(t, err)
		defer db.Close()
	}
	backend := sqllock.New(db, d.Dialect, nil)
	defer backend.Close()

	var found driver.Finding
	for _, f := range backend.Examine(t.Context(), time.Minute) {
		if f.Check == check {
			found = f
		}
	}
	if found.Level != level || !strings.Contains(found.Why, text) || text == "" && found.Why != "" {
		t.Errorf("the finding %q of %q is %+v, want %v and %q", check, user, found, level, text)
	}
	return found.Remedy
}

func TestExamineChecksTheTablesOfFenceAndRecord(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(testing.TB) *database{
		"PostgreSQL": openPostgres, "MariaDB": openMariaDB,
		"SQLite": func(t testing.TB) *database { return openSQLite(t, immediate()) },
	} {
		t.Run(name, func(t *testing.T) {
			d := open(t)
			d.wantFinding(t, "", "fence", driver.Fine, "pawl_fence fits") // There are no lock tables yet.
			d.wantFinding(t, "", "record", driver.Fine, "")
			createAll(t, d.DB, d.Dialect)
			d.wantFinding(t, "", "record", driver.Fine, "pawl_once fits, and this user may use it")

			if d.server != nil {
				d.examinePrivileges(t)
			}

			d.exec(t, "ALTER TABLE pawl_once DROP COLUMN hold")
			d.wantFinding(t, "", "record", driver.Failure, "column hold is missing")
			d.exec(t, "ALTER TABLE pawl_fence RENAME TO earlier")
			d.exec(t, "CREATE TABLE pawl_fence AS SELECT * FROM earlier")
			d.wantFinding(t, "", "fence", driver.Warning, "primary key")
		})
	}
}

func (d *database) examinePrivileges(t *testing.T) {
	password := " PASSWORD 'sesame-open'"
	if d.Dialect == fence.MySQL {
		password = " IDENTIFIED BY 'sesame-open'"
	}
	d.exec(t, "CREATE USER app"+password)
	d.exec(t, "CREATE USER operator"+password)
	for _, table := range []string{"pawl_lock", "pawl_lock_process", "pawl_lock_state", "pawl_fence", "pawl_once"} {
		d.exec(t, "GRANT SELECT ON "+table+" TO app, operator")
	}
	d.exec(t, "GRANT INSERT, UPDATE, DELETE ON pawl_lock TO app")
	d.exec(t, "GRANT INSERT ON pawl_fence TO app")

	d.wantFinding(t, "operator", "fence", driver.Fine, "acquires no locks")
	for check, lacking := range map[string]string{"fence": "lacks UPDATE on", "record": "lacks INSERT, UPDATE, DELETE on"} {
		remedy := d.wantFinding(t, "app", check, driver.Warning, lacking)
		d.exec(t, strings.Replace(regexp.MustCompile(`GRANT .*`).FindString(remedy), "USER_NAME", "app", 1))
		d.wantFinding(t, "app", check, driver.Fine, "may use it")
	}

	var rows int
	must(t, d.QueryRow("SELECT (SELECT COUNT(*) FROM pawl_fence) + (SELECT COUNT(*) FROM pawl_once)").Scan(&rows))
	if rows > 0 {
		t.Errorf("VIOLATION: the examination has written %d rows", rows)
	}
}
