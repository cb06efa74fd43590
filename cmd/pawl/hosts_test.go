//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/pgpair"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

func startPair(t *testing.T) *pgpair.Pair {
	node := func() pgpair.Node {
		s := sqltest.StartPostgres(t, "-c", "fsync=on")
		return pgpair.Node{Server: s, Dir: s.Dir, Addr: s.Addr, URL: s.URL}
	}
	return pgpair.Start(t, node(), node())
}

// The first host of the URL is the primary at first, and a standby after the switchover.
func TestCommandsFindThePrimaryAfterASwitchover(t *testing.T) {
	t.Parallel()
	pair := startPair(t)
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

func TestCommandsThatWriteIgnoreALaggingStandby(t *testing.T) {
	t.Parallel()
	pair := startPair(t)
	onURL(t, pair.Primary.URL).expect(0, "", "run", "x", "true") // It creates the tables.
	shedLock := tables.New(pair.Primary.DB(), sqllock.PostgreSQL, tables.ShedLock{})
	defer shedLock.Close()
	if err := shedLock.CreateSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := pair.Primary.DB().Exec("CREATE ROLE other SUPERUSER LOGIN PASSWORD 'other-secret'"); err != nil {
		t.Fatal(err)
	}
	pair.StopReplay()
	d, err := sqllock.Open(t.Context(), pair.Primary.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d)
	defer locks.Close()

	t.Run("job", func(t *testing.T) {
		both := onURL(t, pair.StandbyFirst())
		onURL(t, pair.Primary.URL).expect(1, "", "run", "--schedule", "@every 1000h", "job", "false")
		both.expect(1, "no history", "job", "job") // It only reads.
		both.expect(0, "", "job", "--rerun", "job")
		both.expect(0, "", "job", "--pause", "--reason", "test", "job")
		both.expect(0, "", "job", "--resume", "job")
		both.expect(0, "", "job", "--delete", "job")
	})
	t.Run("unlock", func(t *testing.T) {
		lease, err := locks.Mutex("stuck").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Unlock()
		unlock := []string{"unlock", "--token", fmt.Sprint(lease.Token()), "stuck"}
		onURL(t, pair.StandbyFirst()+"&target_session_attrs=any").expect(1, "is free", unlock...)
		onURL(t, pair.StandbyFirst()).expect(0, "", unlock...)
	})
	t.Run("unlock in a shared table", func(t *testing.T) {
		lease, err := pawl.New(shedLock).Mutex("stuck").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Unlock()
		shown, err := shedLock.Inspect(t.Context(), "stuck")
		if err != nil {
			t.Fatal(err)
		}
		onURL(t, pair.StandbyFirst()+"&layout=shedlock").expect(0, "", "unlock", "--token", shown.Holds[0].ID, "stuck")
	})
	t.Run("a nested run with another login", func(t *testing.T) {
		other := regexp.MustCompile(`//[^@]*@`).ReplaceAllString(pair.StandbyFirst(), "//other:other-secret@")
		onURL(t, pair.StandbyFirst()).expect(0, "", "run", "outer", "pawl", "run", "--backend", other, "-n", "outer", "true")
	})
	t.Run("delete-result", func(t *testing.T) {
		_, err := pawl.Once(t.Context(), locks, "once", time.Hour, func(context.Context) (int, error) { return 1, nil })
		if err != nil {
			t.Fatal(err)
		}
		onURL(t, pair.StandbyFirst()).expect(1, "another result", "delete-result", "--id", "other", "once")
	})
	t.Run("the first read of run and the others that acquire", func(t *testing.T) {
		lease, err := locks.Mutex("held").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Unlock()
		d, err := backend.Open(t.Context(), pair.StandbyFirst(), "")
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		if shown, err := d.(driver.Inspector).Inspect(t.Context(), "held"); err != nil || len(shown.Holds) != 1 {
			t.Errorf("got %+v, %v, want the hold", shown, err)
		}
	})
	t.Run("seckill", func(t *testing.T) {
		onURL(t, "").expect(0, "", "seckill", "--backend", pair.StandbyFirst(), "--strategy", "row-update,lock", "--buyers", "50")
	})
}

func TestDoctorMeasuresThePrimary(t *testing.T) {
	t.Parallel()
	pair := startPair(t)
	onURL(t, pair.Primary.URL).expect(0, "", "run", "x", "true") // It creates the tables.
	pair.AwaitStandby()
	primary := testkit.StartProxy(t, pair.Primary.Addr)
	s := onURL(t, strings.Replace(pair.StandbyFirst(), pair.Primary.Addr, primary.Addr, 1))
	primary.Delay(30 * time.Millisecond)
	wantLine(t, s.expect(2, "", "doctor", "--ttl", "300ms"), "failure +round trip: a request takes")
	primary.Block(testkit.Up, true)
	wantLine(t, s.expect(2, "", "doctor", "--store-timeout", "2s"), "failure +role: .*standby")
}

// PgBouncer accepts the login, and rejects the value only with the first statement.
func TestSettingThatAPoolerRejectsIsAUsageError(t *testing.T) {
	t.Parallel()
	s := onURL(t, sqltest.StartPgBouncer(t, sqltest.StartPostgres(t)).URL+"&timezone=Mars")
	s.expect(64, "rejects a setting", "run", "x", "true")
	s.expect(64, "rejects a setting", "ls")
}
