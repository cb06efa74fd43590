package sqllock

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// With 160 connections on the server, a pool has 8 by default. The server refuses the sixth until the user's limit is raised.
func TestPoolReturnsToItsSizeAfterAFullServer(t *testing.T) {
	t.Parallel()
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		s := sqltest.StartPostgres(t, "-c", "max_connections=160")
		testPoolReturnsToItsSize(t, s, "ALTER USER app CONNECTION LIMIT %d",
			"CREATE USER app PASSWORD 'sesame-open'", "GRANT CREATE ON SCHEMA public TO app")
	})
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		s := sqltest.StartMariaDB(t, "--max-connections=160")
		testPoolReturnsToItsSize(t, s, "ALTER USER app WITH MAX_USER_CONNECTIONS %d",
			"CREATE USER app IDENTIFIED BY 'sesame-open'", "GRANT ALL ON pawl.* TO app")
	})
}

func testPoolReturnsToItsSize(t *testing.T, s *sqltest.Server, setLimit string, createUser ...string) {
	const size, reducedSize, userLimit = 8, 3, 5
	admin := s.DB()
	exec := func(statements ...string) {
		for _, statement := range statements {
			if _, err := admin.Exec(statement); err != nil {
				t.Fatalf("%s: %v", statement, err)
			}
		}
	}
	exec(createUser...)
	exec(fmt.Sprintf(setLimit, userLimit))

	d := openTable(t, strings.Replace(s.URL, "//pawl:", "//app:", 1), "pawl_lock")
	poolLimit := func() int { return d.sizer.Usable(d.db.Stats().MaxOpenConnections) }

	// The TTL is shorter than the 10 s for which the pool stays reduced, so the lease must be renewed meanwhile.
	locks := pawl.New(d)
	defer locks.Close()
	lease, err := locks.With(pawl.Options{TTL: 6 * time.Second}).Mutex("held").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "the pool has shrunk", func() bool {
		return useConnections(t, d, size) != nil && poolLimit() == reducedSize
	})
	deadline := lease.Deadline()
	testkit.Eventually(t, "the lease is renewed or lost", func() bool { return lease.Deadline().After(deadline) || lease.Err() != nil })

	exec(fmt.Sprintf(setLimit, 100))
	testkit.Eventually(t, "the pool has its size again", func() bool {
		return poolLimit() == size && useConnections(t, d, size-1) == nil // On PostgreSQL the listener has one.
	})

	if err := cmp.Or(lease.Err(), lease.Unlock()); err != nil {
		t.Errorf("the lease has not survived: %v", err)
	}
}

// useConnections takes n connections from the pool at once, and then puts them back. It stops at the first error.
func useConnections(t *testing.T, d *Driver, n int) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second) // Renewals may be waiting for these connections.
	defer cancel()
	for range n {
		c, err := d.connect(ctx)
		if err != nil {
			return err
		}
		defer c.close()
	}
	return nil
}
