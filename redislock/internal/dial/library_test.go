package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Each test here shows a behaviour of rueidis that this package works around, without any code of pawl. If one fails
// after an upgrade, rueidis has changed: check whether the workaround that it names is still needed.

func newRueidis(t *testing.T, addr string, o rueidis.ClientOption) rueidis.Client {
	t.Helper()
	o.InitAddress = []string{addr}
	o.PipelineMultiplex = -1 // one shared connection
	o.DisableCache = true
	o.DisableRetry = true
	o.ConnWriteTimeout = time.Hour
	c, err := rueidis.NewClient(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func connectionID(t *testing.T, c rueidis.Client) int64 {
	t.Helper()
	// A context that can be cancelled would switch the connection to pipelining, where deadlines work differently.
	id, err := c.Do(context.Background(), c.B().ClientId().Build()).AsInt64()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// calls returns how often a server has run the commands that match a pattern.
func calls(s *redistest.Server, pattern string) (n int) {
	stats := regexp.MustCompile(`cmdstat_(?:` + pattern + `):calls=(\d+)`)
	for _, m := range stats.FindAllStringSubmatch(s.Do("INFO", "commandstats"), -1) {
		count, _ := strconv.Atoi(m[1])
		n += count
	}
	return n
}

// The workaround is sharedContext.
func TestRueidisClosesTheSharedConnectionAtADeadline(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := newRueidis(t, s.Addr, rueidis.ClientOption{})
	before := connectionID(t, c)
	ctx := ioDeadline{t.Context(), time.Now().Add(200 * time.Millisecond)} // it cannot end before the command is sent
	err := c.Do(ctx, c.B().Arbitrary("BLPOP").Keys("empty").Args("10").Build()).Error()
	if err == nil || rueidis.IsRedisNil(err) {
		t.Fatal("the command had a response")
	}
	if connectionID(t, c) == before {
		t.Error("the connection is still open")
	}
}

// The workaround is HonorsDeadline.
func TestRueidisIgnoresAContextWhileItsBufferIsFull(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := newRueidis(t, s.Addr, rueidis.ClientOption{RingScaleEachConn: 1, AlwaysPipelining: true})
	connectionID(t, c)
	s.Stop()
	defer s.Cont()
	const commands = 32
	var returned atomic.Int32
	for range commands {
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			c.Do(ctx, c.B().Ping().Build())
			returned.Add(1)
		}()
	}
	time.Sleep(time.Second)
	if returned.Load() == commands {
		t.Error("all commands returned at their deadline")
	}
}

// The workaround is DistrustShared.
func TestRueidisKeepsItsConnectionToAReplica(t *testing.T) {
	t.Parallel()
	s, primary := redistest.Start(t), redistest.Start(t)
	c := newRueidis(t, s.Addr, rueidis.ClientOption{})
	before := connectionID(t, c)
	s.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(primary.Port()))
	err := c.Do(t.Context(), c.B().Del().Key("x").Build()).Error()
	if err == nil || !strings.Contains(err.Error(), "READONLY") {
		t.Fatalf("a write at a replica: %v", err)
	}
	if connectionID(t, c) != before {
		t.Error("the connection was replaced")
	}
}

// The workaround is that subscriber and evictReplica close their connections.
func TestRueidisUnsubscribesOnAConnectionThatIsReturned(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	conn, giveBack := newRueidis(t, s.Addr, rueidis.ClientOption{}).Dedicate()
	if err := conn.Do(t.Context(), conn.B().Subscribe().Channel("x").Build()).Error(); err != nil {
		t.Fatal(err)
	}
	giveBack()
	if calls(s, "unsubscribe") == 0 {
		t.Error("it sent no UNSUBSCRIBE")
	}
}

// The workaround is redialer.
func TestRueidisDialsWithTheContextOfACommand(t *testing.T) {
	t.Parallel()
	var bounded atomic.Bool
	deadline := time.Now().Add(time.Hour)
	dial := func(ctx context.Context, addr string, d *net.Dialer, secure *tls.Config) (net.Conn, error) {
		if at, _ := ctx.Deadline(); at.Equal(deadline) {
			bounded.Store(true)
		}
		return connect(ctx, addr, d, secure)
	}
	c := newRueidis(t, redistest.Start(t).Addr, rueidis.ClientOption{DialCtxFn: dial})
	ctx, cancel := context.WithDeadline(t.Context(), deadline)
	defer cancel()
	if err := c.Do(ctx, c.B().Arbitrary("PING").Blocking()).Error(); err != nil {
		t.Fatal(err)
	}
	if !bounded.Load() {
		t.Error("the dial did not have the command's deadline")
	}
}

// The workarounds are slotOwners and sentinelClosed. TestClosedClient in integration/sentinel fails if the field that
// sentinelClosed reads is gone.
func TestRueidisHasNoMethodForSlotsOrForBeingClosed(t *testing.T) {
	known := strings.Fields("B Close Dedicate Dedicated Do DoCache DoMulti DoMultiCache DoMultiStream DoStream Mode " +
		"Nodes Receive")
	for m := range reflect.TypeFor[rueidis.Client]().Methods() {
		if !slices.Contains(known, m.Name) {
			t.Errorf("rueidis.Client has the new method %s", m.Name)
		}
	}
}

func TestRueidisInACluster(t *testing.T) {
	t.Parallel()
	cluster := redistest.NewCluster(t, 2, false, 60_000)
	slot, owner := cluster.Slot("x")
	other := cluster.Primaries[1-slices.Index(cluster.Primaries, owner)]

	// The workaround is the recover in build.
	t.Run("panics at keys of different slots", func(t *testing.T) {
		c := newRueidis(t, owner.Addr, rueidis.ClientOption{})
		defer func() {
			if recover() == nil {
				t.Error("there was no panic")
			}
		}()
		c.B().Arbitrary("EXISTS").Keys("x", "y").Build()
	})

	// The workaround is ioDeadline.
	t.Run("reloads its slots after a timeout only if the context goes on", func(t *testing.T) {
		c := newRueidis(t, owner.Addr, rueidis.ClientOption{})
		loads := func() int {
			const commands = `cluster\|slots|cluster\|shards`
			return calls(owner, commands) + calls(other, commands)
		}
		block := func(ctx context.Context) { c.Do(ctx, c.B().Blpop().Key("y").Timeout(10).Build()) }
		before := loads()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(200*time.Millisecond, cancel)
		block(ctx)
		time.Sleep(1500 * time.Millisecond) // rueidis delays a reload
		if loads() != before {
			t.Error("it reloaded them after the context had ended")
		}
		block(ioDeadline{t.Context(), time.Now().Add(200 * time.Millisecond)})
		testkit.Eventually(t, "a reload", func() bool { return loads() > before })
	})

	// The workaround is that Pipeline uses the client of one node.
	t.Run("redirects a command without its WAIT", func(t *testing.T) {
		c := newRueidis(t, owner.Addr, rueidis.ClientOption{})
		cluster.Migrate(slot, owner, other, nil)
		results := c.DoMulti(t.Context(), c.B().Set().Key("x").Value("1").Build(),
			c.B().Wait().Numreplicas(0).Timeout(1).Build())
		if err := cmp.Or(results[0].Error(), results[1].Error()); err != nil {
			t.Fatal(err)
		}
		if calls(other, "set") != 1 || calls(other, "wait") != 0 {
			t.Errorf("the new owner ran SET %d times and WAIT %d times", calls(other, "set"), calls(other, "wait"))
		}
	})
}

// The workaround is valueOf.
func TestRueidisKeepsTheFormatOfAVerbatimString(t *testing.T) {
	t.Parallel()
	c := newRueidis(t, redistest.Start(t).Addr, rueidis.ClientOption{})
	value, err := c.Do(t.Context(), c.B().Info().Build()).ToAny()
	if text, _ := value.(string); !strings.HasPrefix(text, "txt:") {
		t.Errorf("INFO begins with %.20q: %v", text, err)
	}
}
