package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	impl "github.com/pawl-lock/pawl/redislock/internal/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

// settledServers starts servers, and waits until they have run for long enough to store a token with their vote.
func settledServers(t testing.TB, n int) []*redistest.Server {
	all := servers(t, n)
	time.Sleep(2 * time.Second)
	for _, s := range all {
		testkit.Eventually(t, "the server has run for two seconds", func() bool {
			info := s.Do("INFO", "server")
			return !strings.Contains(info, "uptime_in_seconds:0\r") && !strings.Contains(info, "uptime_in_seconds:1\r")
		})
	}
	return all
}

// castVote requests a member's vote for a name.
func castVote(t *testing.T, d driver.Driver, name, id string, b *ballot.Ballot) (driver.Grant, error) {
	h := driver.Hold{Kind: driver.Exclusive, Name: name, ID: id, TTL: time.Minute, Permits: 1}
	place, err := d.Enter(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
	if err != nil {
		return driver.Grant{}, err
	}
	return place.(ballot.Place).Vote(t.Context(), b)
}

// A token below the member's clock is safe only if the member knows all earlier tokens of the name.
func TestMemberTakesOnlySafeOffers(t *testing.T) {
	t.Parallel()
	s := settledServers(t, 1)[0]
	d := locktest.Open(t, s.URL, nil)
	const second, hour = int64(1e6), int64(3600e6)
	const voted = "%[1]d+%[1]d"
	for _, c := range []struct {
		name   string
		record string // a format for the tokens
		tokens []int64
		offer  int64 // like tokens, relative to the clock
		taken  bool
	}{
		{name: "above a vote", record: voted, tokens: []int64{-hour}, taken: true},
		{name: "above one token", record: "%d", tokens: []int64{-hour}},
		{name: "above a raise", record: "%d+%d", tokens: []int64{-hour, -hour - 5}},
		{name: "above a span", record: "%d %d", tokens: []int64{-hour, -hour - 5}},
		{name: "no record"},
		{name: "a raise after a loss", record: "%d+0", tokens: []int64{-hour}},
		{name: "equal to the last token", record: voted, tokens: []int64{0}},
		{name: "equal to a proposal above the raise", record: "%d+%d", tokens: []int64{-hour, 0}},
		{name: "below a record that is ahead", record: voted, tokens: []int64{hour}},
		{name: "ahead of the clock", record: voted, tokens: []int64{-hour}, offer: hour},
		{name: "far behind the clock", record: voted, tokens: []int64{-hour}, offer: -2 * second},
	} {
		// An offer that is safe is declined too if the request takes a second.
		testkit.Retry(t, testkit.Timeout, c.name, func() error {
			now, key := time.Now().UnixMicro(), "pawl:{"+c.name+"}"
			s.Do("DEL", key, key+":token")
			floor := int64(0)
			var tokens []any
			for _, token := range c.tokens {
				floor = max(floor, now+token)
				tokens = append(tokens, now+token)
			}
			if c.record != "" {
				s.Do("SET", key+":token", fmt.Sprintf(c.record, tokens...))
			}
			b := ballot.Ballot{Offer: now + c.offer, Span: 3}
			g, err := castVote(t, d, c.name, "client:1", &b)
			switch {
			case err != nil:
				return err
			case c.taken && g.Token != b.Offer:
				return fmt.Errorf("got the token %d, want the offer %d", g.Token, b.Offer)
			case !c.taken && (g.Token <= max(now, floor) || g.Token == b.Offer):
				t.Errorf("VIOLATION: %s: token %d for the offer %d, at %d and after %d", c.name, g.Token, b.Offer, now, floor)
			case c.taken && b.Last != g.Token+2, b.Last > b.Clock+1023:
				t.Errorf("VIOLATION: %s: token %d reserves up to %d at %d", c.name, g.Token, b.Last, b.Clock)
			case b.Last != 0 && !strings.HasPrefix(s.Do("GET", key+":token"), strconv.FormatInt(b.Last, 10)):
				t.Errorf("VIOLATION: %s: the member has not stored the token %d", c.name, b.Last)
			}
			return nil
		})
	}

	// A promoted replica may have an old record.
	s.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(s.Port())) // of itself, which keeps its data
	s.Do("REPLICAOF", "NO", "ONE")
	s.Do("SET", "pawl:{promoted}:token", "1+1")
	b := ballot.Ballot{Offer: time.Now().UnixMicro(), Span: 1}
	if g, err := castVote(t, d, "promoted", "client:1", &b); err != nil || g.Token <= b.Offer || b.Last != 0 {
		t.Errorf("VIOLATION: after a promotion: token %d, %+v, %v", g.Token, b, err)
	}
}

// A delayed copy of a raise can create a lost token key again, with less than the member had confirmed.
func TestLateRaiseAdmitsNoLowerOffer(t *testing.T) {
	t.Parallel()
	s := settledServers(t, 1)[0]
	d := locktest.Open(t, s.URL, nil)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	g, err := castVote(t, d, "orders", "client:1", &ballot.Ballot{Span: 1})
	check(err)
	h := driver.Hold{Kind: driver.Exclusive, Name: "orders", ID: "client:1", Token: g.Token, TTL: time.Minute, Permits: 1}
	first, granted := g.Token+2000, g.Token+4000
	check(d.Raise(t.Context(), h, first))
	check(d.Raise(t.Context(), h, granted))
	time.Sleep(5 * time.Millisecond) // the member's clock passes the granted token
	s.Do("DEL", "pawl:{orders}:token")
	check(d.Raise(t.Context(), h, first))
	check(d.Release(t.Context(), h, driver.End{}))

	next, err := castVote(t, d, "orders", "client:2", &ballot.Ballot{Offer: granted - 1, Span: 1})
	check(err)
	if next.Token <= granted {
		t.Errorf("VIOLATION: token %d follows %d", next.Token, granted)
	}
}

// Votes that share a script get the replies that they would get alone.
func TestMergedVotes(t *testing.T) {
	t.Parallel()
	s := settledServers(t, 1)[0]
	d := locktest.Open(t, s.URL, nil)
	const names, rivals = 30, 3
	ahead := time.Now().Add(time.Hour).UnixMicro()
	for i := 0; i < names; i += 2 {
		s.Do("SET", fmt.Sprintf("pawl:{%d}:token", i), strconv.FormatInt(ahead+int64(i), 10))
	}
	var grants [names]atomic.Int32
	var wg sync.WaitGroup
	for j := range names * rivals {
		wg.Go(func() {
			i, id := j/rivals, fmt.Sprint("client:", j)
			b := ballot.Ballot{Span: 1}
			g, err := castVote(t, d, strconv.Itoa(i), id, &b)
			switch {
			case errors.Is(err, driver.ErrHeld):
				return
			case err != nil:
				t.Error(err)
			case i%2 == 0 && (g.Token != ahead+int64(i)+1 || b.Last != 0), i%2 == 1 && g.Token >= ahead:
				t.Errorf("VIOLATION: name %d got the token %d, with %+v", i, g.Token, b)
			case !slices.Contains([]string{"1", fmt.Sprint(g.Token)}, s.Do("HGET", fmt.Sprintf("pawl:{%d}", i), id)):
				t.Errorf("VIOLATION: name %d was granted to %s, which does not hold it", i, id)
			}
			grants[i].Add(1)
		})
	}
	wg.Wait()
	for i := range grants {
		if n := grants[i].Load(); n != 1 {
			t.Errorf("VIOLATION: name %d was granted %d times", i, n)
		}
	}
}

// countingMember counts the requests of the second round.
type countingMember struct {
	*redislock.Driver
	raises *atomic.Int32
}

func (m countingMember) Raise(ctx context.Context, h driver.Hold, token int64) error {
	m.raises.Add(1)
	return m.Driver.Raise(ctx, h, token)
}

func (m countingMember) RaiseAndIncarnation(ctx context.Context, h driver.Hold, token int64) (string, time.Duration, error) {
	m.raises.Add(1)
	return m.Driver.RaiseAndIncarnation(ctx, h, token)
}

// countingClient returns a client of a quorum whose members lack some shortcuts, and its count of raises.
func countingClient(t testing.TB, all []*redistest.Server, without server.Shortcuts) (*pawl.Client, *atomic.Int32) {
	raises := new(atomic.Int32)
	var members []driver.Driver
	for _, s := range all {
		target, err := dial.Read(s.URL)
		if err != nil {
			t.Fatal(err)
		}
		d, err := impl.Open(t.Context(), func(ctx context.Context, o server.Options) (*server.Server, error) {
			o.Without = without
			return target.Open(ctx, o)
		}, impl.Own, nil)
		if err != nil {
			t.Fatal(err)
		}
		members = append(members, countingMember{d, raises})
	}
	q := redlock.New(members, &redlock.Options{MaxTTL: time.Minute, NodeTimeout: 5 * time.Second, Durable: true})
	locks := pawl.New(q)
	t.Cleanup(func() {
		locks.Close()
		q.Close()
	})
	return locks, raises
}

func TestUsedNameTakesOneRound(t *testing.T) {
	t.Parallel()
	s := settledServers(t, 3)
	const cycles = 20
	for _, without := range []server.Shortcuts{0, server.Voting} {
		locks, raises := countingClient(t, s, without)
		oneRound := 0
		for range cycles {
			before := raises.Load()
			locktest.Lock(t, locks, "orders").Unlock()
			if raises.Load() == before {
				oneRound++
			}
			time.Sleep(10 * time.Millisecond)
		}
		if (without == 0 && oneRound < cycles/2) || (without != 0 && oneRound > 0) {
			t.Errorf("without the shortcuts %b, %d of %d acquisitions took one round", without, oneRound, cycles)
		}
	}
}

// While a member is slow, all take the offer, but the grant has the token of the second round.
func TestInspectReportsTheGrantedTokenOrNone(t *testing.T) {
	t.Parallel()
	s := settledServers(t, 3)
	locks, _ := countingClient(t, s, 0)
	operator, _ := countingClient(t, s, 0)
	for range 5 {
		locktest.Lock(t, locks, "orders").Unlock()
		time.Sleep(50 * time.Millisecond)
	}
	s[2].Do("CLIENT", "PAUSE", "300", "WRITE")
	lease := locktest.Lock(t, locks, "orders")
	defer lease.Unlock()
	info, err := operator.Inspect(t.Context(), "orders")
	if err != nil || len(info.Holders) != 1 {
		t.Fatal(info, err)
	}
	if token := info.Holders[0].Token; token != 0 && token != lease.Token() {
		t.Errorf("Inspect reports the token %d, but the lease has %d", token, lease.Token())
	}
}

// Tokens of a hot name do not run ahead of the clock, whether a process takes one round or two.
func TestTokensRiseAfterKeysOfAHotNameAreDeleted(t *testing.T) {
	t.Parallel()
	s := settledServers(t, 3)
	one, _ := countingClient(t, s, 0)
	two, _ := countingClient(t, s, server.Voting)
	var last int64
	for i := range 60 {
		lease := locktest.Lock(t, []*pawl.Client{one, one, two}[i%3], "orders")
		if lease.Token() <= last {
			t.Fatalf("VIOLATION: token %d follows %d", lease.Token(), last)
		}
		last = lease.Token()
		lease.Unlock()
		if i%5 == 4 {
			time.Sleep(2 * time.Millisecond) // a grant reserves up to 1,024 microseconds
			for _, member := range s {
				member.Do("DEL", "pawl:{orders}:token", "pawl:clock")
			}
		}
	}
}
