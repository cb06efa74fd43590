package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/benchmarks/internal/relay"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// A backend is a running server, or several.
type backend struct {
	kind, title string
	url         string   // as pawl opens it
	directURL   string   // the same without relays
	hosts       []string // the address of each server, or of its relay
	relays      []*relay.Relay
	version     string
	readyAt     time.Time // Redlock grants nothing before

	sqlDriver, dsn string // for database/sql
	sqlServer      *sqltest.Server
	pooledURL      string // set by startPooler
}

// A setup says how to start backends.
type setup struct {
	durable bool          // sync to disk as the server does by default
	delay   time.Duration // one way, by a relay in front of each server; 0: no relay
	quorum  int           // servers of Redlock; 0: five
	maxTTL  time.Duration // of Redlock; 0: the default
}

// starters start a backend of each kind.
var starters = []struct {
	kind, title string
	start       func(*testkit.Standalone, setup) *backend
}{
	{"redis", "Redis", func(s *testkit.Standalone, _ setup) *backend { return startRedis(s, "redis", 1) }},
	{"redlock", "Redlock", func(s *testkit.Standalone, set setup) *backend {
		b := startRedis(s, "redlock", cmp.Or(set.quorum, 5))
		if set.maxTTL > 0 {
			b.url += "?max_ttl=" + set.maxTTL.String()
		}
		// A member votes once it has been up for MaxTTL, and Redis reports its uptime in whole seconds.
		b.readyAt = time.Now().Add(cmp.Or(set.maxTTL, bench.DefaultTTL) + 3*time.Second)
		return b
	}},
	{"postgres", "PostgreSQL", func(s *testkit.Standalone, set setup) *backend {
		args := []string{"-c", "max_connections=1200", "-c", "shared_preload_libraries=pg_stat_statements"}
		if set.durable {
			args = append(args, "-c", "fsync=on")
		}
		p := sqltest.StartPostgres(s, args...)
		if _, err := p.DB().Exec("CREATE EXTENSION IF NOT EXISTS pg_stat_statements"); err != nil {
			s.Fatal(err)
		}
		return sqlBackend(p)
	}},
	{"mariadb", "MariaDB", func(s *testkit.Standalone, set setup) *backend {
		return sqlBackend(sqltest.StartMariaDB(s, set.mysqlArgs()...))
	}},
	{"mysql-8.4", "MySQL", func(s *testkit.Standalone, set setup) *backend {
		return sqlBackend(sqltest.StartMySQL(s, set.mysqlArgs()...))
	}},
	{"etcd", "etcd", func(s *testkit.Standalone, set setup) *backend {
		c := etcdtest.Start(s, etcdtest.Options{Durable: set.durable})
		return &backend{url: c.URL, hosts: []string{c.Members[0].Addr}}
	}},
	{"zk", "ZooKeeper", func(s *testkit.Standalone, set setup) *backend {
		config := zktest.Config{Sync: set.durable}
		if set.durable { // The defaults of zktest favour a quick start over throughput.
			config.Java = []string{"-Xmx1g", "-XX:TieredStopAtLevel=4", "-Dzookeeper.preAllocSize=65536"}
		}
		z := zktest.Start(s, config)
		return &backend{url: "zk://" + z.Addr, hosts: []string{z.Addr}}
	}},
	{"kubernetes", "Kubernetes", startKubernetes},
	{"s3", "S3", startS3},
	{"file", "files", func(s *testkit.Standalone, _ setup) *backend {
		dir, err := os.MkdirTemp("", "pawl-bench-")
		if err != nil {
			s.Fatal(err)
		}
		s.Cleanup(func() { os.RemoveAll(dir) })
		return &backend{url: "file://" + filepath.Join(dir, "locks")}
	}},
	{"mem", "memory", func(*testkit.Standalone, setup) *backend { return &backend{url: "mem:"} }},
}

func (set setup) mysqlArgs() []string {
	if set.durable {
		return []string{"--max-connections=1200", "--innodb-flush-log-at-trx-commit=1"}
	}
	return []string{"--max-connections=1200"}
}

func sqlBackend(s *sqltest.Server) *backend {
	return &backend{url: s.URL, hosts: []string{s.Addr}, sqlDriver: s.Driver, dsn: s.DSN, sqlServer: s}
}

func startRedis(s *testkit.Standalone, scheme string, n int) *backend {
	b := &backend{}
	for range n {
		b.hosts = append(b.hosts, redistest.Start(s).Addr)
	}
	b.url = scheme + "://" + strings.Join(b.hosts, ",")
	return b
}

// launch starts the backends of those kinds. They end with s.
func launch(s *testkit.Standalone, kinds []string, set setup, say func(string)) ([]*backend, error) {
	var all []*backend
	for _, st := range starters {
		if !slices.Contains(kinds, st.kind) {
			continue
		}
		say("starting " + st.kind)
		err := s.Try(func() {
			b := st.start(s, set)
			b.kind, b.title = st.kind, st.title
			b.directURL = b.url
			if set.delay > 0 {
				b.addRelays(s, set.delay)
			}
			all = append(all, b)
		})
		if err != nil {
			return nil, fmt.Errorf("starting %s: %w", st.kind, err)
		}
	}
	return all, nil
}

// addRelays makes clients reach each server through a relay.
func (b *backend) addRelays(s *testkit.Standalone, delay time.Duration) {
	var replacements []string
	for i, host := range b.hosts {
		r := startRelay(s, host, delay)
		b.relays = append(b.relays, r)
		b.hosts[i] = r.Addr
		replacements = append(replacements, host, r.Addr)
	}
	r := strings.NewReplacer(replacements...)
	b.url, b.dsn = r.Replace(b.url), r.Replace(b.dsn)
}

// startRelay starts a relay with that one-way delay. It ends with s.
func startRelay(s *testkit.Standalone, target string, delay time.Duration) *relay.Relay {
	r, err := relay.Start(target, delay)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(r.Close)
	return r
}

// setDelay changes the delays of the backend's relays.
func (b *backend) setDelay(request, response time.Duration) error {
	for _, r := range b.relays {
		if err := r.SetDelay(request, response); err != nil {
			return err
		}
	}
	return nil
}

// awaitReady waits until the backend grants locks, or ctx ends.
func (b *backend) awaitReady(ctx context.Context, say func(string)) {
	wait := time.Until(b.readyAt)
	if wait <= 0 {
		return
	}
	say(fmt.Sprintf("waiting %.0f s until the members of %s may vote", wait.Seconds(), b.title))
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
}

func (b *backend) isRedis() bool { return b.kind == "redis" || b.kind == "redlock" }

// urlFor returns the URL for a client's opener. Only pawl knows the scheme and the parameters of Redlock.
func (b *backend) urlFor(client string) string {
	if client == pawlPooled {
		return b.pooledURL
	}
	if b.isRedis() && client != "pawl" && !slices.Contains(strictClients, client) {
		return "redis://" + strings.Join(b.hosts, ",")
	}
	return b.url
}
