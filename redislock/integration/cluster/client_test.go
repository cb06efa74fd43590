package cluster_test

import (
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// What a user is promised, over three primaries.
func TestClient(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 60_000)
	clienttest.Run(t, clienttest.Harness{
		Open:  func(t testing.TB) driver.Driver { return locktest.Open(t, c.URL, nil) },
		Kinds: testkit.AllKinds,

		DeadWaitersAddUp: true, // A script cannot count the subscribers of other shards.
	})
}
