package server_test

import (
	"errors"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
)

// A trigger is the model of CockroachDB and Vitess, which cannot run here: it raises the error with which they reject a
// statement. A Lock without a deadline must not retry that for ever.
func testUnsupportedStatement(t *testing.T, s product) {
	locks := pawl.New(s.open(t))
	defer locks.Close()
	if s.dialect == sqllock.PostgreSQL {
		s.exec(t, `CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			RAISE 'multiple mutations of the same table are not supported' USING ERRCODE = '0A000'; END $$`)
		s.exec(t, "CREATE TRIGGER reject BEFORE INSERT ON "+s.table+" FOR EACH ROW EXECUTE FUNCTION reject()")
	} else {
		s.exec(t, "CREATE TRIGGER reject BEFORE INSERT ON "+s.table+" FOR EACH ROW "+
			"SIGNAL SQLSTATE '42000' SET MYSQL_ERRNO = 1235, MESSAGE_TEXT = 'VT12001: unsupported'")
	}
	_, err := locks.Mutex("a").Lock(within(t, soon))
	if !errors.Is(err, pawl.ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
	mustSay(t, "Lock", err, "CockroachDB and Vitess")
}
