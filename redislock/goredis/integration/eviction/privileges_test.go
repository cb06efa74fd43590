package eviction_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests are about servers that hide INFO, and about users who may not keep backups.

func addUser(s *redistest.Server, rules string) (url string) {
	s.Do(append([]string{"ACL", "SETUSER", "app", "on", ">sesame"}, strings.Fields(rules)...)...)
	return "redis://app:sesame@" + s.Addr
}

// hostedRules are those of the ready-made roles of some hosted services. They exclude INFO.
const hostedRules = "~* &* +@all -@dangerous"

// withoutInfoInScripts is a model of a service that responds to INFO itself, and does not let scripts call it.
func withoutInfoInScripts(t *testing.T, s *redistest.Server) client {
	addUser(s, "~* &* +@all -info")
	addr := redistest.StartRouter(t, func(args []string) (addr, reply string) {
		if args[0] != "INFO" {
			return s.Addr, ""
		}
		info, err := s.Command(args...)
		if err != nil { // The client's scan may go on while the test ends.
			return "", "-ERR " + err.Error()
		}
		text, _ := info.ToString()
		text = strings.TrimPrefix(text, "txt:")
		return "", fmt.Sprintf("$%d\r\n%s", len(text), text)
	})
	c := redis.NewClient(&redis.Options{Addr: addr, Username: "app", Password: "sesame"})
	return locksOver(t, over(t, c, &redislock.Options{NoMessages: true}))
}

func evictionFinding(t *testing.T, d driver.Driver) driver.Finding {
	all := d.(driver.Examiner).Examine(t.Context(), ttl)
	i := slices.IndexFunc(all, func(f driver.Finding) bool { return f.Check == "eviction" })
	if i < 0 {
		t.Fatalf("no finding is about eviction: %v", all)
	}
	return all[i]
}

// wantOutlastsEviction checks that what one client has stored stays for another, and that the doctor says so.
func wantOutlastsEviction(t *testing.T, mine, theirs client, caches ...*redistest.Server) {
	t.Helper()
	wantOnce(t, mine, "payment", 1, 1)
	acquire(t, mine.Mutex("orders"))
	locktest.EvictAll(t, caches...)
	wantOnce(t, theirs, "payment", 2, 1)
	wantHeld(t, "an evicted lock", theirs.Mutex("orders"))
	if f := evictionFinding(t, mine.driver); f.Level != driver.Fine || !strings.Contains(f.Why, "have backups") {
		t.Errorf("Examine reports %+v", f)
	}
}

func TestUserWithoutINFOKeepsBackups(t *testing.T) {
	t.Run("one server", func(t *testing.T) {
		s := cache(t, "volatile-lru")
		url := addUser(s, hostedRules)
		wantOutlastsEviction(t, locksOver(t, locktest.Open(t, url, nil)), locksOver(t, locktest.Open(t, url, nil)), s)
	})
	t.Run("cluster", func(t *testing.T) {
		d := inACluster(t, "volatile-lru")
		for _, s := range d.primaries {
			s.Do("ACL", "SETUSER", "app", "on", ">sesame", "~*", "&*", "+@all", "-@dangerous")
		}
		c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses(d.primaries), Username: "app", Password: "sesame"})
		wantOutlastsEviction(t, locksOver(t, over(t, c, nil)), locksOver(t, d.open(t)), d.primaries...)
	})
}

func TestServerWithoutINFOInScriptsIsAskedDirectly(t *testing.T) {
	t.Run("volatile-lru", func(t *testing.T) {
		s := cache(t, "volatile-lru")
		wantOutlastsEviction(t, withoutInfoInScripts(t, s), withoutInfoInScripts(t, s), s)
	})
	t.Run("noeviction", func(t *testing.T) {
		s := cache(t, "noeviction")
		wantOnce(t, withoutInfoInScripts(t, s), "payment", 1, 1)
		if found := backups(s); found != nil {
			t.Errorf("there are backups: %q", found)
		}
	})
	t.Run("allkeys-lru", func(t *testing.T) {
		s := cache(t, "allkeys-lru")
		wantOnce(t, withoutInfoInScripts(t, s), "before", 1, 1)
		locktest.TurnOver(s, "any")
		wantRefusal(t, withoutInfoInScripts(t, s), "after", "volatile-lru")
	})
}

func TestIdleClientWithoutINFOInScriptsNoticesEviction(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	idle := withoutInfoInScripts(t, s)
	wantOnce(t, idle, "any", 1, 1)

	wantOnce(t, locksOver(t, locktest.Open(t, locktest.MakeCache(s, "volatile-lru").URL, nil)), "payment", 1, 1)
	locktest.EvictAll(t, s)
	time.Sleep(11 * time.Second) // A status lasts for ten.
	wantOnce(t, idle, "payment", 2, 1)
}

func TestShardsBehindAProxyThatHidesINFOKeepWorking(t *testing.T) {
	for name, hide := range map[string]func() (addr, reply string){
		"it refuses INFO":          func() (string, string) { return "", "-ERR unknown command 'INFO'" },
		"it closes the connection": func() (string, string) { return "127.0.0.1:0", "" },
	} {
		t.Run(name, func(t *testing.T) {
			shards := []*redistest.Server{cache(t, "volatile-lru"), cache(t, "volatile-lru")}
			for _, s := range shards {
				s.Do("ACL", "SETUSER", "default", "-info")
			}
			addr := redistest.StartRouter(t, func(args []string) (addr, reply string) {
				if args[0] == "INFO" {
					return hide()
				}
				return redistest.ByFirstKey(shards...)(args)
			})
			locks := locksOver(t, over(t, redis.NewClient(&redis.Options{Addr: addr}), &redislock.Options{NoMessages: true}))
			for i := range 20 {
				wantOnce(t, locks, fmt.Sprint("payment:", i), 1, 1)
				wantOnce(t, locks, fmt.Sprint("payment:", i), 2, 1)
			}

			if found := backups(shards...); found != nil {
				t.Errorf("shards have backups: %q", found)
			}
			if f := evictionFinding(t, locks.driver); f.Level != driver.Warning || strings.Contains(f.Why, "have backups") {
				t.Errorf("Examine reports %+v", f)
			}
		})
	}
}

// The proxy of such a user may route keys in a way that no probe notices.
func TestNoMergingHoldsWithoutINFO(t *testing.T) {
	s := cache(t, "volatile-lru")
	wantOnce(t, locksOver(t, locktest.Open(t, addUser(s, hostedRules), &redislock.Options{NoMerging: true})), "payment", 1, 1)
	if number(s, "EXISTS", "pawl:clock", "pawl:backups") != 0 {
		t.Errorf("a script has used a key beyond its name: %s", s.Do("KEYS", "*"))
	}
}

func TestPlainKeysGoOnForAUserWhoMayNotWriteBackups(t *testing.T) {
	for name, rules := range map[string]string{
		"the ACL of 8b2f7391": "~app:* ~pawl:* resetchannels &app-channel* &pawl:* -@all +hello +ping +evalsha +eval +get +set " +
			"+exists +type +pttl +pexpire +del +time +publish +subscribe +scan +info",
		"reads, and writes of strings": "~* &* -@all +@read +@connection +@scripting +@pubsub +info +time +set +del +pexpire",
		"all but HSET":                 "~* &* +@all -hset",
	} {
		t.Run(name, func(t *testing.T) {
			s := cache(t, "volatile-lru")
			acquire(t, locksOver(t, openPlain(t, s)).Mutex("of a user who keeps backups"))
			d, err := plain.Open(t.Context(), addUser(s, rules), &plain.Options{Prefix: "app:"})
			must(t, "Open", err)
			must(t, "Unlock", acquire(t, locksOver(t, d).Mutex("orders")).Unlock())
			if f := evictionFinding(t, d); f.Level != driver.Failure || !strings.Contains(f.Remedy, "privileges") {
				t.Errorf("Examine reports %+v", f)
			}
		})
	}
}

func TestProgramThatOnlyReadsBeginsNoBackups(t *testing.T) {
	s := redistest.Start(t)
	viewer := locksOver(t, locktest.Open(t, addUser(s, hostedRules), nil))
	_, err := viewer.Inspect(t.Context(), "orders")
	must(t, "Inspect", err)
	evictionFinding(t, viewer.driver)
	if keys := number(s, "DBSIZE"); keys != 0 {
		t.Errorf("it has left %s", s.Do("KEYS", "*"))
	}
}

func TestServerWithoutINFOThatRefusesWritesCanBeRead(t *testing.T) {
	s := cache(t, "volatile-lru")
	url := addUser(s, hostedRules)
	wantOnce(t, locksOver(t, locktest.Open(t, url, nil)), "payment", 1, 1)
	locktest.EvictAll(t, s)

	s.Do("CONFIG", "SET", "min-replicas-to-write", "1")
	locks := locksOver(t, locktest.Open(t, url, nil))
	if info, err := locks.Inspect(t.Context(), "payment"); err != nil || info.Result == nil {
		t.Errorf("Inspect: %+v, %v", info, err)
	}
	if _, err := locks.Mutex("orders").TryLock(t.Context()); !errors.Is(err, pawl.ErrUnavailable) {
		t.Errorf("%sTryLock: %v", testkit.ViolationIf(err == nil), err)
	}
}
