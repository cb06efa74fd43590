package sqllock_test

import (
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// Inspect shows what is committed, also while a request of the same driver waits for a row that somebody has locked.
func TestInspectBesideALockedRow(t *testing.T) {
	t.Parallel()
	s := sqltest.StartPostgres(t)
	d, err := sqllock.Open(t.Context(), s.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d)
	defer locks.Close()
	l, err := locks.Mutex("x").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	tx, err := s.DB().Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Exec("SELECT 1 FROM pawl_lock FOR UPDATE"); err != nil {
		t.Fatal(err)
	}
	go l.Unlock()
	for range 100 {
		if i, err := locks.Inspect(t.Context(), "x"); err != nil || len(i.Holders) != 1 {
			t.Fatalf("%+v, %v", i, err)
		}
	}
}
