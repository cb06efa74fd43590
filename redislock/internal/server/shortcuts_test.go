package server_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	"github.com/pawl-lock/pawl/redislock/internal/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestMain(m *testing.M) { redistest.Main(m) }

// scenario makes requests through a driver, and records their results and the keys that they leave.
type scenario struct {
	t      *testing.T
	client wire.Client
	s      *server.Server
	d      *redislock.Driver
	holds  map[string]*driver.Hold // by "name/owner"
	log    []string
}

func connect(t *testing.T, addr, user string) wire.Client {
	t.Helper()
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, Username: user, Password: user,
		ForceSingleClient: true, DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return dial.Over(c)
}

func newScenario(t *testing.T, client wire.Client, without server.Shortcuts) *scenario {
	t.Helper()
	c := &scenario{t: t, client: client, holds: map[string]*driver.Hold{}}
	open := func(ctx context.Context, o server.Options) (*server.Server, error) {
		o.Without = without
		c.s = server.New(client, o)
		return c.s, c.s.Verify(ctx)
	}
	var err error
	c.d, err = redislock.Open(t.Context(), open, redislock.Own, &redislock.Options{NoMessages: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.d.Close() })
	return c
}

func (c *scenario) do(words ...string) wire.Reply {
	c.t.Helper()
	result := c.client.Do(c.t.Context(), wire.Command{Name: words[0], Args: words[1:]})
	if result.Err != nil {
		c.t.Fatalf("%q: %v", words, result.Err)
	}
	return result.Reply
}

// step acquires or releases each of the holds "name/owner" in one script. verb is try, wait or release.
func (c *scenario) step(verb string, holds ...string) []error {
	errs := make([]error, len(holds))
	var calls []func()
	for i, key := range holds {
		name, owner, _ := strings.Cut(key, "/")
		if c.holds[key] == nil {
			c.holds[key] = &driver.Hold{Kind: driver.Exclusive, Name: name, ID: "client:" + name + owner, Permits: 1,
				TTL: time.Hour}
		}
		calls = append(calls, func() { errs[i] = c.request(verb, c.holds[key]) })
	}
	c.s.Together(calls...)
	for i, err := range errs {
		c.log = append(c.log, fmt.Sprint(verb, " ", holds[i], ": ", err))
	}
	return errs
}

func (c *scenario) request(verb string, h *driver.Hold) error {
	if verb == "release" {
		return c.d.Release(c.t.Context(), *h, driver.End{})
	}
	p, err := c.d.Enter(c.t.Context(), driver.Request{Hold: *h, Who: driver.Holder{Label: "worker"},
		Wait: verb == "wait", Notify: func(driver.Signal) {}})
	if err != nil {
		return err
	}
	g, err := p.Try(c.t.Context(), 1)
	h.Token = g.Token
	if held, ok := errors.AsType[*driver.HeldError](err); ok {
		return fmt.Errorf("held by %q (%+v) for %v, %d ahead", held.By.ID, held.By.Who, held.Remaining.Round(time.Hour),
			held.Ahead)
	}
	return err
}

var token, number = regexp.MustCompile(`\d{16}`), regexp.MustCompile(`\d+`)

// recordKeys records the keys of all names and the clock key, without the numbers that depend on time.
func (c *scenario) recordKeys() {
	keys := []string{"pawl:clock"}
	for key := range c.do("KEYS", "pawl:{*").All {
		keys = append(keys, key.String())
	}
	slices.Sort(keys)
	for _, key := range keys {
		read := map[string][]string{"hash": {"HGETALL", key}, "zset": {"ZRANGE", key, "0", "-1"}, "string": {"GET", key},
			"list": {"LRANGE", key, "0", "-1"}, "none": {"EXISTS", key}}[c.do("TYPE", key).String()]
		content := token.ReplaceAllString(fmt.Sprint(c.do(read...).Value), "token")
		hours := (time.Duration(c.do("PTTL", key).Int()) * time.Millisecond).Round(time.Hour).Hours()
		c.log = append(c.log, fmt.Sprint(key, " for ", hours, " h: ", number.ReplaceAllString(content, "n")))
	}
}

// run makes requests that a fast path takes, alone and together, and mixes them with those that it must leave.
func (c *scenario) run() {
	check := func(verb string, holds ...string) {
		c.step(verb, holds...)
		c.recordKeys()
	}
	check("try", "a/x")
	check("try", "a/y")
	check("release", "a/x")
	check("try", "b/x", "c/x", "d/x")
	check("release", "b/x", "c/x", "d/x")
	check("try", "e/x", "f/x", "e/y", "g/x") // a name occurs twice
	check("wait", "f/y")
	check("try", "f/v") // behind a waiter
	for i, fields := range [][]string{
		{"who", `{"label":"first"}`, "other:1", "1"},
		{"who", "{}", "no owner", "1"},
		{"mode", "read", "other:1", "1"},
		{"kind", "once", "done", "a:b"},
	} {
		c.do(append([]string{"HSET", fmt.Sprintf("pawl:{pair%d}", i)}, fields...)...)
		check("try", fmt.Sprintf("pair%d/x", i))
	}
	c.do("SET", "pawl:{raised}:token", strconv.FormatInt(time.Now().Add(time.Hour).UnixMicro(), 10), "EX", "90000")
	check("try", "h/x", "f/z", "raised/x", "i/x")
	c.do("DEL", "pawl:{g}")
	check("try", "g/y")
	check("release", "e/x", "f/x", "g/x", "g/y", "raised/x", "h/x") // f has a waiter, and g/x was lost
	check("try", "f/w", "j/x")                                      // f is free, but reserved for its waiter
	check("release", "i/x", "j/x")
}

// resending is a client that sends each script twice, as after a lost response.
type resending struct{ wire.Client }

func (c resending) Do(ctx context.Context, cmd wire.Command) wire.Result {
	if cmd.Script != "" {
		c.Client.Do(ctx, cmd)
	}
	return c.Client.Do(ctx, cmd)
}

func TestShortcutsLeaveTheSameResultsAndKeys(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, "")
	ahead := strconv.FormatInt(time.Now().Add(time.Hour).UnixMicro(), 10)
	for name, setUp := range map[string][]string{
		"no clock key":            {"PING"},
		"a clock that is ahead":   {"SET", "pawl:clock", ahead, "EX", "90000"},
		"the application's token": {"SET", "pawl:clock", "1000000000000000"},
		"the application's text":  {"SET", "pawl:clock", "text", "EX", "36000"},
		"the application's list":  {"RPUSH", "pawl:clock", "item"},
	} {
		record := func(client wire.Client, without server.Shortcuts) []string {
			c := newScenario(t, client, without)
			defer c.d.Close()
			c.do("FLUSHALL")
			c.do(setUp...)
			c.run()
			return c.log
		}
		want := record(client, server.AllShortcuts)
		for variant, got := range map[string][]string{
			"all shortcuts":       record(client, 0),
			"no fast paths":       record(client, server.FastPaths),
			"no merging":          record(client, server.Merging),
			"every request twice": record(resending{client}, 0),
		} {
			if !slices.Equal(got, want) {
				t.Errorf("VIOLATION: %s, %s:\n%s\n\nThe plain protocol:\n%s", name, variant, strings.Join(got, "\n"),
					strings.Join(want, "\n"))
			}
		}
	}
}

func TestFreeMutexesShareCommands(t *testing.T) {
	c := newScenario(t, connect(t, redistest.Start(t).Addr, ""), 0)
	c.step("try", "warm/x")
	c.step("release", "warm/x")
	c.do("CONFIG", "RESETSTAT")
	holds := []string{"a/x", "b/x", "c/x", "d/x"}
	if err := errors.Join(append(c.step("try", holds...), c.step("release", holds...)...)...); err != nil {
		t.Fatal(err)
	}
	stats := c.do("INFO", "commandstats").String()
	if !strings.Contains(stats, "cmdstat_evalsha:calls=2,") {
		t.Logf("a request was sent again, so the counts say nothing: %s", stats)
		return
	}
	for _, want := range []string{"exists:calls=2,", "time:calls=1,", "del:calls=1,", "hset:calls=4,", "hget:calls=4,"} {
		if !strings.Contains(stats, "cmdstat_"+want) {
			t.Errorf("want %s in %s", want, stats)
		}
	}
}

// confirm sends the second round of a quorum for each hold in one script, with a token that is ahead by the given time.
func (c *scenario) confirm(ahead map[string]time.Duration) (ids []string, errs []error) {
	ids, errs = make([]string, len(ahead)), make([]error, len(ahead))
	var calls []func()
	for i, key := range slices.Sorted(maps.Keys(ahead)) {
		calls = append(calls, func() {
			h := *c.holds[key]
			ids[i], _, errs[i] = c.d.RaiseAndIncarnation(c.t.Context(), h, h.Token+ahead[key].Microseconds())
		})
	}
	c.s.Together(calls...)
	return ids, errs
}

func TestMergedRaisesHaveTheirOwnResults(t *testing.T) {
	s := redistest.Start(t)
	c := newScenario(t, connect(t, s.Addr, ""), 0)
	if err := errors.Join(c.step("try", "a/x", "b/x", "c/x", "d/x", "e/x")...); err != nil {
		t.Fatal(err)
	}
	c.do("DEL", "pawl:{b}")
	c.do("RPUSH", "pawl:{d}:token", "item")
	ahead := map[string]time.Duration{"a/x": time.Second, "b/x": time.Second, "c/x": 20 * 365 * 24 * time.Hour,
		"d/x": time.Second, "e/x": time.Minute}

	_, errs := c.confirm(ahead)
	for i, want := range []error{nil, driver.ErrNotHeld, driver.ErrInvalid, driver.ErrInvalid, nil} {
		if !errors.Is(errs[i], want) {
			t.Errorf("%srequest %d: got %v, want %v", testkit.ViolationIf(errs[i] == nil), i, errs[i], want)
		}
	}
	for name, isRaised := range map[string]bool{"a": true, "b": false, "c": false, "e": true} {
		want, token := "", c.holds[name+"/x"].Token
		if isRaised {
			want = fmt.Sprintf("%d+%d", token+ahead[name+"/x"].Microseconds(), token)
		}
		if got := c.do("MGET", "pawl:{"+name+"}:token").At(0).String(); got != want {
			t.Errorf("VIOLATION: the token key of %s has %q, want %q", name, got, want)
		}
	}
}

// The keys of a semaphore have its expiries in the third place, so each request must find its own.
func TestMergedRaisesOfPermits(t *testing.T) {
	c := newScenario(t, connect(t, redistest.Start(t).Addr, ""), 0)
	for _, name := range []string{"a", "b"} {
		h := &driver.Hold{Kind: driver.Permits, Name: name, ID: "client:" + name, Permits: 1, TTL: time.Hour}
		p, err := c.d.Enter(t.Context(), driver.Request{Hold: *h, Limit: 2, Notify: func(driver.Signal) {}})
		if err != nil {
			t.Fatal(err)
		}
		g, err := p.Try(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		h.Token, c.holds[name] = g.Token, h
	}
	if _, errs := c.confirm(map[string]time.Duration{"a": time.Second, "b": time.Second}); errors.Join(errs...) != nil {
		t.Error(errs)
	}
}

func TestMergedRaisesShareOneRestartCheck(t *testing.T) {
	s := redistest.Start(t)
	c := newScenario(t, connect(t, s.Addr, ""), 0)
	if err := errors.Join(c.step("try", "a/x", "b/x", "c/x")...); err != nil {
		t.Fatal(err)
	}
	ahead := map[string]time.Duration{"a/x": time.Second, "b/x": time.Second, "c/x": time.Second}
	seen := map[string]bool{}
	check := func(when string) {
		ids, errs := c.confirm(ahead)
		want, _, err := c.d.Incarnation(t.Context())
		if err := errors.Join(append(errs, err)...); err != nil {
			t.Fatal(when, err)
		}
		if seen[want] || !slices.Equal(ids, []string{want, want, want}) {
			t.Errorf("VIOLATION: %s: the incarnations are %q, want the new %q", when, ids, want)
		}
		seen[want] = true
	}
	check("at first")
	testkit.Retry(t, testkit.Timeout, "raises without a probe or a resent request", func() error {
		c.do("CONFIG", "RESETSTAT")
		c.confirm(ahead)
		stats := c.do("INFO", "commandstats").String()
		if !strings.Contains(stats, "cmdstat_evalsha:calls=1,") || !strings.Contains(stats, "cmdstat_info:calls=2,") {
			return fmt.Errorf("want one script, which reads two sections of INFO: %s", stats)
		}
		return nil
	})

	silent, err := net.Listen("tcp", "127.0.0.1:0") // a primary that sends nothing, so the server keeps its data
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	host, port, _ := net.SplitHostPort(silent.Addr().String())
	for _, when := range []string{"after a promotion", "after another promotion"} {
		s.Do("REPLICAOF", host, port)
		s.Do("REPLICAOF", "NO", "ONE")
		check(when)
	}
}

func TestDeniedNameFailsNoOtherInItsScript(t *testing.T) {
	s := redistest.Start(t)
	s.Do("ACL", "SETUSER", "worker", "on", ">worker", "+@all", "&*", "~pawl:[^{]*", "~pawl:{mine*")
	c := newScenario(t, connect(t, s.Addr, "worker"), 0)
	errs := c.step("try", "mine/x", "theirs/x")
	if errs[0] != nil || !errors.Is(errs[1], driver.ErrDenied) {
		t.Errorf("the allowed name: %v; the other: %v", errs[0], errs[1])
	}
}

// disconnecting is a client that loses its connection when it first sends a script for two names.
type disconnecting struct {
	wire.Client
	done atomic.Bool
}

func (c *disconnecting) Do(ctx context.Context, cmd wire.Command) wire.Result {
	if cmd.Script != "" && len(cmd.Keys) > 10 && !c.done.Load() {
		c.done.Store(true)
		return wire.Result{Err: io.EOF}
	}
	return c.Client.Do(ctx, cmd)
}

func TestDeniedNameDeniesNoOtherInAResentScript(t *testing.T) {
	s := redistest.Start(t)
	s.Do("ACL", "SETUSER", "worker", "on", ">worker", "+@all", "&*", "~pawl:[^{]*", "~pawl:{mine*")
	c := newScenario(t, &disconnecting{Client: connect(t, s.Addr, "worker")}, 0)
	if err := c.step("try", "mine/x", "theirs/x")[0]; driver.Certain(err) || errors.Is(err, driver.ErrDenied) {
		t.Errorf("the allowed name: got %v, want a grant or an unknown outcome", err)
	}
}

func TestDeniedNameFailsNoOtherRenewal(t *testing.T) {
	s := redistest.Start(t)
	s.Do("ACL", "SETUSER", "worker", "on", ">worker", "+@all", "&*", "~*")
	c := newScenario(t, connect(t, s.Addr, "worker"), 0)
	if err := errors.Join(c.step("try", "mine/x", "theirs/x")...); err != nil {
		t.Fatal(err)
	}
	s.Do("ACL", "SETUSER", "worker", "resetkeys", "~pawl:[^{]*", "~pawl:{mine*")
	errs := c.d.Renew(t.Context(), []driver.Hold{*c.holds["theirs/x"], *c.holds["mine/x"]})
	if !errors.Is(errs[0], driver.ErrDenied) || errs[1] != nil {
		t.Errorf("the denied name: %v; the other: %v", errs[0], errs[1])
	}
}
