package compat

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/s3lock/s3test"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// layout is one way to keep locks in a running backend.
type layout struct {
	name    string
	driver  string // as the peer's openDriver names it
	address string
	url     string // for the pawl command; "": it has no way to name this layout
}

// backends start their servers and return the layouts on them.
var backends = []struct {
	name  string
	start func(t *testing.T) []layout
}{
	{"redis", func(t *testing.T) []layout {
		url := redistest.Start(t).URL
		return []layout{
			{"default", "redis", url, url},
			{"go-redis", "go-redis", url, ""},
			{"prefix", "redis-prefix", url, ""},
			{"redisson", "redis", url + "?layout=redisson", url + "?layout=redisson"},
			{"redisson-fenced", "redis-fenced", url + "?layout=redisson", ""},
			{"plain", "redis-plain", url, url + "?layout=plain"},
			{"plain-fenced", "redis-plain-fenced", url, ""},
		}
	}},
	{"redis-cache", func(t *testing.T) []layout {
		return redisLayouts(redistest.Start(t, "--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru").URL)
	}},
	{"redis-replica", func(t *testing.T) []layout {
		primary := redistest.Start(t, "--repl-diskless-sync-delay", "0")
		redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(primary.Port()))
		primary.InStep()
		return redisLayouts(primary.URL)
	}},
	{"redis-cluster", func(t *testing.T) []layout {
		url := redistest.NewCluster(t, 3, false, 60_000).URL
		return []layout{{"default", "redis", url, url}}
	}},
	{"redlock", func(t *testing.T) []layout {
		var urls, addrs []string
		for range 3 {
			s := redistest.Start(t)
			urls, addrs = append(urls, s.URL), append(addrs, s.Addr)
		}
		url := "redlock://" + strings.Join(addrs, ",") + "?max_ttl=" + commandTTL
		return []layout{{"default", "redlock", strings.Join(urls, " "), url}}
	}},
	{"postgres", func(t *testing.T) []layout { return sqlLayouts(sqltest.StartPostgres(t)) }},
	{"mariadb", func(t *testing.T) []layout { return sqlLayouts(sqltest.StartMariaDB(t)) }},
	{"sqlite", func(t *testing.T) []layout {
		dir := t.TempDir()
		url := "sqlite://" + filepath.Join(dir, "locks.db")
		dsn := func(name string) string {
			return "sqlite file:" + filepath.Join(dir, name) + "?_pragma=busy_timeout(20000)&_pragma=journal_mode(WAL)"
		}
		return []layout{
			{"default", "sql", url, url},
			{"prefix", "sql-prefix", "sqlite://" + filepath.Join(dir, "prefix.db"), ""},
			{"shedlock", "shedlock", dsn("shedlock.db"), ""},
			{"plain", "plain-table", dsn("plain.db"), ""},
		}
	}},
	{"etcd", func(t *testing.T) []layout {
		url := etcdtest.Start(t, etcdtest.Options{}).URL
		return []layout{{"default", "etcd", url, url}}
	}},
	{"zookeeper", func(t *testing.T) []layout {
		url := "zk://" + zktest.Start(t, zktest.Config{}).Addr
		return []layout{{"default", "zookeeper", url, url}}
	}},
	{"kubernetes", func(t *testing.T) []layout {
		s := kubetest.Start(t)
		address := strings.Join([]string{s.URL, s.CAFile, s.Token, kubetest.Namespace}, " ")
		file := kubeconfig(t, "server: '"+s.URL+"', certificate-authority: '"+s.CAFile+"'", s.Token)
		return []layout{{"default", "kubernetes", address, "kubernetes://?kubeconfig=" + file}}
	}},
	{"s3", func(t *testing.T) []layout {
		s := s3test.Start(t, s3test.Options{})
		url := strings.Replace(s.URL("locks"), s.Addr, s.StartQueue(), 1) + "&poll=100ms"
		return []layout{{"default", "s3", url, url}}
	}},
	{"file", func(t *testing.T) []layout {
		dir := t.TempDir()
		return []layout{{"default", "file", dir, "file://" + dir}}
	}},
}

// eachLayout runs f in parallel subtests, for each layout of each backend. It first builds the working tree and the
// releases: beside the compiler, the larger servers may not start in time.
func eachLayout(t *testing.T, releases []*release, f func(t *testing.T, backend string, l layout)) {
	trees := []*tree{workingTree(t)}
	for _, r := range releases {
		trees = append(trees, r.tree(t))
	}
	for _, tr := range trees {
		tr.peer(t)
		tr.command(t)
	}

	for _, b := range backends {
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			for _, l := range b.start(t) {
				t.Run(l.name, func(t *testing.T) {
					t.Parallel()
					f(t, b.name, l)
				})
			}
		})
	}
}

func sqlLayouts(s *sqltest.Server) []layout {
	url, dsn := s.URL, s.Driver+" "+s.DSN
	with := url + "?"
	if strings.Contains(url, "?") {
		with = url + "&"
	}
	return []layout{
		{"default", "sql", url, url},
		{"prefix", "sql-prefix", url, ""},
		{"shedlock", "shedlock", dsn, with + "layout=shedlock&tokens=shedlock_tokens"},
		{"plain", "plain-table", dsn, with + "layout=plain&tokens=lock_tokens"},
	}
}

// kubeconfig writes a configuration with the given fields of a cluster, and returns its path.
func kubeconfig(t *testing.T, cluster, token string) string {
	file := filepath.Join(t.TempDir(), "kubeconfig")
	text := "current-context: c\ncontexts: [{name: c, context: {cluster: c, user: u}}]\n" +
		"clusters: [{name: c, cluster: {" + cluster + "}}]\nusers: [{name: u, user: {token: '" + token + "'}}]\n"
	must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// redisLayouts returns one of each layout on a server.
func redisLayouts(url string) []layout {
	return []layout{
		{"default", "redis", url, url},
		{"redisson", "redis", url + "?layout=redisson", url + "?layout=redisson"},
		{"plain", "redis-plain", url, url + "?layout=plain"},
	}
}
