package sqltest_test

import (
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// A test gets a server of its own, which ends with it.
func Example() {
	_ = func(t *testing.T) {
		server := sqltest.StartPostgres(t)
		backend, err := sqllock.Open(t.Context(), server.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(backend)
		defer locks.Close()

		server.Restart() // As kill -9 and a new start would.
	}
}
