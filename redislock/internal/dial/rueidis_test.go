package dial

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A timeout on a slow server causes a purge that leaves the pool as it is. The next purge must still reach all its
// connections, and end although they are silent.
func TestPurgeAfterAHarmlessOne(t *testing.T) {
	s := redistest.Start(t)
	network := testkit.StartProxy(t, s.Addr)
	raw, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{network.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	c, probe := Over(raw), wire.Command{Name: "EXISTS", Keys: []string{"probe"}}
	fillPool(t, s, c)
	for range 200 {
		c.Purge(t.Context(), probe, true)
	}
	network.Forget()
	c.Purge(t.Context(), probe, true)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := c.Pipeline(ctx, "", []wire.Command{probe})[0].Err; err != nil {
		t.Errorf("a dead connection is left in the pool: %v", err)
	}
}

// withoutNodes is a cluster client as it is while no primary is online.
type withoutNodes struct{ rueidis.Client }

func (withoutNodes) Mode() rueidis.ClientMode         { return rueidis.ClientModeCluster }
func (withoutNodes) Nodes() map[string]rueidis.Client { return nil }

// rueidis closes its connection to a failed primary, which ends the requests in flight with ErrClosing.
func TestClusterWithoutAPrimaryIsNoClosedClient(t *testing.T) {
	if c := (&client{Client: withoutNodes{}}); c.closed() {
		t.Error("a failover of the only shard counts as Close, which is permanent")
	}
}

// single is a client of one server.
type single struct{ rueidis.Client }

func (single) Mode() rueidis.ClientMode { return rueidis.ClientModeStandalone }

// A probe has no deadline, and may be dialing. rueidis lets other commands wait for that dial, whatever their contexts say.
func TestNoDeadlineIsPromisedBesideAProbe(t *testing.T) {
	c := &client{Client: single{}, own: true}
	before := c.HonorsDeadline()
	c.SuspectShared()
	if !before || c.HonorsDeadline() {
		t.Errorf("HonorsDeadline is %v before the probe, and %v beside it", before, c.HonorsDeadline())
	}
}

// Requests that have waited for the same thing can reach their deadline together. They show nothing about the pool.
func TestCommandsThatHaveEndedLeaveTheBudget(t *testing.T) {
	raw, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{redistest.Start(t).Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	c := &client{Client: raw}
	c.SuspectShared()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, ctx := range map[string]context.Context{"cancelled": cancelled, "due": ioDeadline{t.Context(), time.Now()}} {
		for range 2 * poolBudget {
			if c.Do(ctx, wire.Command{Name: "PING"}).Err == nil {
				t.Fatalf("%s: the command was sent", name)
			}
		}
		if !c.router.wouldPool(wire.ForCommand) {
			t.Errorf("%s: the next command would take the silent shared connection", name)
		}
	}
}

func TestOnlyVerbatimStringsLoseTheirPrefix(t *testing.T) {
	c := Over(newRueidis(t, redistest.Start(t).Addr, rueidis.ClientOption{}))
	if r := c.Do(t.Context(), wire.Command{Name: "INFO"}); !strings.HasPrefix(r.String(), "# Server") {
		t.Errorf("INFO begins with %.20q: %v", r.String(), r.Err)
	}
	if r := c.Do(t.Context(), wire.Command{Name: "ECHO", Args: []string{"txt:note"}}); r.String() != "txt:note" {
		t.Errorf("ECHO txt:note returns %q: %v", r.String(), r.Err)
	}
}
