package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// store is a kind of store, set up as in production. To add one, add it to stores, and its scheme to open.
type store struct {
	name  string
	setup string // in the table of guarantees
	// promises are the cells of its column in the table of guarantees that differ from what the fault says for all.
	promises map[string]class
	// queue is how long the dead may be waited for in a line, at most, beside the TTL.
	queue time.Duration
	start func(t testing.TB) *servers
}

// servers are those of one running store, and what can be done to them. What is nil is not done: its cell is none.
type servers struct {
	url   string   // as pawl opens it
	addrs []string // parts of url: clients see a proxy instead
	nodes []node
	mu    sync.Mutex // one thing at a time is done to them

	clocks   []func() int                // processes whose wall clock can be set
	wipe     func()                      // an operator deletes everything
	lose     func()                      // all servers restart without what they had
	failOver func(behind func())         // the primary dies; its replicas lack what is written during behind
	move     func(pick int, name string) // a lock moves to another node
}

// node is a server that can be broken.
type node interface {
	Kill()
	Restart() // with what it had on its disk
	Stop()    // it stands still until Cont
	Cont()
}

var stores []store

func init() { // of a variable that needs faults, which need it
	stores = []store{
		{
			name: "redis", setup: "one server, append-only file, `appendfsync always`", queue: 10 * time.Second,
			start: startRedis, promises: map[string]class{"clock ahead": F, "clock back": A, "storage lost": F},
		}, {
			name: "sentinel", setup: "a primary and two replicas, three Sentinels", queue: 10 * time.Second,
			start: startSentinel, promises: direct(map[string]class{"fail-over": K, "fail-over behind": F,
				"server restarted": none, "server stopped": none, "disk full": none, "storage lost": none}),
		}, {
			name: "cluster", setup: "three primaries without persistence", queue: 10 * time.Second, start: startCluster,
			promises: direct(map[string]class{"slots moved": K,
				"server restarted": F, "server stopped": none, "disk full": none, "storage lost": none}),
		}, {
			name: "redlock", setup: "a quorum of five servers without persistence", queue: 10 * time.Second,
			start: startQuorum, promises: map[string]class{"server stopped": K, "majority lost": D, "disk full": none,
				"storage lost": none},
		}, {
			name: "postgres", setup: "one server", queue: 10 * time.Second,
			start:    func(t testing.TB) *servers { return database(sqltest.StartPostgres(t)) },
			promises: map[string]class{"clock ahead": F, "clock back": A, "storage lost": none},
		}, {
			name: "mariadb", setup: "one server", queue: 10 * time.Second,
			start:    func(t testing.TB) *servers { return database(sqltest.StartMariaDB(t)) },
			promises: map[string]class{"clock ahead": F, "clock back": A, "storage lost": none},
		}, {
			name: "etcd", setup: "three members", start: startEtcd,
			promises: map[string]class{"server stopped": F, "majority lost": D},
		}, {
			// sessions outlast the TTL
			name: "zookeeper", setup: "three members", queue: 2 * time.Second, start: startZooKeeper,
			promises: map[string]class{"majority lost": D, "disk full": none},
		}, {
			name: "file", setup: "a folder of this machine", start: startFolder,
			promises: direct(map[string]class{
				"server restarted": none, "server stopped": none, "disk full": none, "storage lost": none}),
		},
	}
}

// direct returns the promises of a store whose clients are told by the servers where to go, past any proxy.
func direct(promises map[string]class) map[string]class {
	for _, f := range faults {
		if f.wire {
			promises[f.name] = none
		}
	}
	return promises
}

func startRedis(t testing.TB) *servers {
	s := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "always")
	return &servers{url: s.URL, addrs: []string{s.Addr}, nodes: []node{s}, clocks: []func() int{s.PID},
		wipe: func() { s.Do("FLUSHALL") },
		lose: func() { empty([]node{s}, filepath.Join(s.Dir, "appendonlydir")) },
	}
}

func startQuorum(t testing.TB) *servers {
	s := &servers{}
	for range 5 {
		r := redistest.Start(t)
		s.addrs, s.nodes = append(s.addrs, r.Addr), append(s.nodes, r)
	}
	s.url = "redlock://" + strings.Join(s.addrs, ",")
	s.wipe = func() {
		for _, n := range s.nodes {
			n.(*redistest.Server).Do("FLUSHALL")
		}
	}
	time.Sleep(longTTL) // members that have just been started do not vote
	return s
}

func startSentinel(t testing.TB) *servers {
	c := redistest.NewSentinel(t)
	return &servers{url: c.URL, wipe: func() { c.Primary().Do("FLUSHALL") }, failOver: func(behind func()) {
		old := c.Primary()
		if behind != nil {
			c.CutOff(old)
			behind()
		} else {
			c.CatchUp(old)
		}
		old.Kill()
		next := c.Primary()
		old.Restart()
		old.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(next.Port())) // the Sentinels would, some seconds later
		c.Whole()
	}}
}

func startCluster(t testing.TB) *servers {
	c := redistest.NewCluster(t, 3, false, 2000)
	s := &servers{url: c.URL}
	for _, p := range c.Primaries {
		s.nodes = append(s.nodes, p)
	}
	at := map[int]int{} // where a slot is now, if not where it was at first
	s.move = func(pick int, name string) {
		slot, owner := c.Slot("{" + name + "}")
		from, moved := at[slot]
		for i, p := range c.Primaries {
			if !moved && p == owner {
				from = i
			}
		}
		to := (from + 1 + pick%2) % 3
		c.Migrate(slot, c.Primaries[from], c.Primaries[to], func() { time.Sleep(5 * time.Millisecond) })
		at[slot] = to
	}
	s.wipe = func() {
		for _, p := range c.Primaries {
			p.Do("FLUSHALL")
		}
	}
	return s
}

func database(s *sqltest.Server) *servers {
	return &servers{url: s.URL, addrs: []string{s.Addr}, nodes: []node{s}, clocks: []func() int{s.PID}, wipe: func() {
		s.DB().Exec("DELETE FROM pawl_lock")
	}}
}

func startEtcd(t testing.TB) *servers {
	c := etcdtest.Start(t, etcdtest.Options{Members: 3})
	s := &servers{url: c.URL}
	var dirs []string
	for _, m := range c.Members {
		s.addrs, s.nodes, dirs = append(s.addrs, m.Addr), append(s.nodes, m), append(dirs, filepath.Join(m.Dir, "data"))
	}
	s.wipe = func() { deleteEtcd(c) }
	s.lose = func() { empty(s.nodes, dirs...) }
	return s
}

func startZooKeeper(t testing.TB) *servers {
	e := zktest.StartEnsemble(t, 3, zktest.Config{Sync: true})
	s := &servers{url: "zookeeper://" + e.Addrs(), wipe: func() { deleteZooKeeper(e.Addrs()) }}
	var dirs []string
	for _, z := range e {
		s.addrs, s.nodes = append(s.addrs, z.Addr), append(s.nodes, zooKeeper{z, t})
		dirs = append(dirs, filepath.Join(z.Dir, "data", "version-2"))
	}
	s.lose = func() { empty(s.nodes, dirs...) }
	return s
}

func startFolder(t testing.TB) *servers {
	dir, err := os.MkdirTemp("", "pawl-locks-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return &servers{url: "file://" + dir, wipe: func() {
		records, _ := filepath.Glob(filepath.Join(dir, "lock-*"))
		for _, r := range records {
			os.Remove(r)
		}
	}}
}

// zooKeeper is a node: one that does not start again fails the trial.
type zooKeeper struct {
	*zktest.Server
	t testing.TB
}

func (z zooKeeper) Restart() {
	if err := z.Server.Restart(); err != nil {
		z.t.Fatal(err)
	}
}

// empty restarts servers without their data.
func empty(nodes []node, data ...string) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, dir := range data {
		os.RemoveAll(dir)
	}
	restart(nodes)
}

// restart starts servers at once: alone they may not be ready.
func restart(nodes []node) {
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(n.Restart)
	}
	wg.Wait()
}

// open makes the driver of one client.
func open(ctx context.Context, raw string, ttl time.Duration) (driver.Driver, error) {
	u, err := url.Parse(raw)
	if err != nil {
		u, err = url.Parse(raw[:strings.Index(raw, ",")]) // several hosts
	}
	if err != nil {
		return nil, err
	}
	quiet := slog.New(slog.DiscardHandler)
	switch u.Scheme {
	case "redis", "redis+sentinel", "redis+cluster":
		return redislock.Open(ctx, raw, &redislock.Options{Logger: quiet})
	case "redlock":
		var members []driver.Driver
		for _, host := range strings.Split(strings.TrimPrefix(raw, "redlock://"), ",") {
			m, err := redislock.Open(ctx, "redis://"+host, &redislock.Options{Logger: quiet})
			if err != nil {
				return nil, errors.Join(err, closeAll(members))
			}
			members = append(members, m)
		}
		return redlock.New(members, &redlock.Options{MaxTTL: longTTL}), nil
	case "postgres", "mysql":
		return sqllock.Open(ctx, raw, nil)
	case "etcd":
		return etcdlock.Open(ctx, raw, nil)
	case "file":
		return filelock.Open(u.Path, nil)
	case "zookeeper":
		return zklock.Open(ctx, raw, &zklock.Options{SessionTimeout: ttl * 3 / 2, Logger: quiet})
	}
	return nil, fmt.Errorf("no driver for %s", u.Scheme)
}

func closeAll(ds []driver.Driver) (err error) {
	for _, d := range ds {
		err = errors.Join(err, d.Close())
	}
	return err
}
