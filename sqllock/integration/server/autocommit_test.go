package server_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
)

// A write from the cache has no read that would refuse the session. It must not be acknowledged without a commit if
// autocommit was turned off in the meantime, by the pool's other users or in the server's defaults.
func testNoWriteIsAcknowledgedWithoutAutocommit(t *testing.T, s product) {
	if s.dialect != sqllock.MySQL {
		return
	}
	for name, write := range map[string]func(d driver.Driver, a, b *contender) error{
		"renewal": func(d driver.Driver, a, _ *contender) error { return renew(t, d, a) },
		"merged renewals": func(d driver.Driver, a, b *contender) error {
			return d.Renew(within(t, soon), []driver.Hold{a.Hold, b.Hold})[0]
		},
		"release": func(d driver.Driver, a, _ *contender) error {
			return d.Release(within(t, soon), a.Hold, driver.End{})
		},
	} {
		db := s.pool(t, "")
		db.SetMaxOpenConns(1)
		d := s.on(t, db, &sqllock.Options{Prefix: name})
		a, b := mustAcquire(t, d, "a", time.Hour), mustAcquire(t, d, "b", time.Hour)
		if _, err := db.Exec("SET autocommit = 0"); err != nil {
			t.Fatal(err)
		}
		if err := write(d, a, b); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("VIOLATION: %s in a session that does not commit: got %v, want ErrInvalid", name, err)
		}
		d.Close()
		db.Close()
	}
}
