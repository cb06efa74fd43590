//go:build linux

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/pgpair"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// The first host of the URL is the primary at first, and a standby after the switchover.
func TestCommandsFindThePrimaryAfterASwitchover(t *testing.T) {
	t.Parallel()
	node := func() pgpair.Node {
		s := sqltest.StartPostgres(t, "-c", "fsync=on")
		return pgpair.Node{Server: s, Dir: s.Dir, Addr: s.Addr, URL: s.URL}
	}
	pair := pgpair.Start(t, node(), node())
	shedLock := tables.New(pair.Primary.DB(), sqllock.PostgreSQL, tables.ShedLock{})
	defer shedLock.Close()
	if err := shedLock.CreateSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	url := pair.PrimaryFirst()
	own, shared := onURL(t, url), onURL(t, url+"&layout=shedlock")
	var holders []*proc
	for _, s := range []*sandbox{own, shared} {
		holder, _ := s.hold("echo $$ >pid; mv pid held; until [ -e finish ]; do sleep 0.1; done", "--ttl", "2m")
		holders = append(holders, holder)
	}

	pair.Demote()
	wantLine(t, own.expect(2, "", "doctor"), "failure +role: .*standby")
	wantLine(t, own.expect(0, "", "ls"), "x ")
	pair.Promote()

	for i, s := range []*sandbox{own, shared} {
		s.expect(0, "", "run", "-n", "free", "true")
		s.expect(1, "", "run", "-n", "x", "true")
		s.expect(0, "", "doctor", "--exercise")
		if err := os.WriteFile(filepath.Join(s.dir, "finish"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		holders[i].wantCode(0)
		s.expect(0, "", "run", "-n", "x", "true")
	}
	wantLine(t, own.expect(0, "", "doctor"), "ok +role: .*primary")
	wantLine(t, onURL(t, url+"&target_session_attrs=any").expect(2, "", "doctor"), "failure +role: .*standby")
}

// PgBouncer accepts the login, and rejects the value only with the first statement.
func TestSettingThatAPoolerRejectsIsAUsageError(t *testing.T) {
	t.Parallel()
	s := onURL(t, sqltest.StartPgBouncer(t, sqltest.StartPostgres(t)).URL+"&timezone=Mars")
	s.expect(64, "rejects a setting", "run", "x", "true")
	s.expect(64, "rejects a setting", "ls")
}
