package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// By default, rueidis reads the slot table again only after an error. The prefix keeps all locks in one slot, and
// another slot moves, so no request is redirected.
func TestListFindsANewPrimaryWithoutARedirect(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 2, false, 60_000)
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{c.Primaries[0].Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	locks := pawl.New(redislock.New(client, &redislock.Options{Prefix: "{locks}:"}))
	defer locks.Close()
	defer locktest.Lock(t, locks, "orders").Unlock()

	c.Migrate(0, c.Primaries[0], locktest.AddPrimary(t, c), nil)
	for _, s := range c.Primaries {
		testkit.Eventually(t, "the slot's new owner", func() bool {
			return strings.Contains(s.Do("CLUSTER", "NODES"), "connected 0\n")
		})
	}
	testkit.Retry(t, 20*time.Second, "List", func() error {
		var names []string
		for info, err := range locks.List(t.Context(), "") {
			if err != nil {
				return err
			}
			names = append(names, info.Name)
		}
		if !slices.Equal(names, []string{"orders"}) {
			t.Errorf("listed %q", names)
		}
		return nil
	})
}
