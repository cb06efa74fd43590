//go:build linux

package growth_test

import (
	"bytes"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"
	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/s3lock/s3test"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// meter is a proxy that counts. Its requests are right for a client that awaits each response.
type meter struct {
	addr            string
	requests, bytes atomic.Int64
}

func startMeter(t *testing.T, server string) *meter {
	p := testkit.StartProxy(t, server)
	m := &meter{addr: p.Addr}
	p.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up {
			m.requests.Add(1)
		} else {
			m.bytes.Add(int64(len(data)))
		}
		return testkit.Pass
	})
	return m
}

func (m *meter) total() cost { return cost{m.requests.Load(), m.bytes.Load()} }

// sum adds the numbers that end the lines of text that begin with prefix.
func sum(t *testing.T, text, prefix string) (total int64) {
	matches := regexp.MustCompile(`(?m)^`+prefix+`.* (\S+)$`).FindAllStringSubmatch(text, -1)
	if len(matches) == 0 {
		t.Fatalf("no line begins with %q", prefix)
	}
	for _, match := range matches {
		n, err := strconv.ParseFloat(match[1], 64)
		check(t, err)
		total += int64(n)
	}
	return total
}

// localReads returns a backend.total that counts all reads of this process.
func localReads(t *testing.T) func() cost {
	return func() cost {
		text, err := os.ReadFile("/proc/self/io")
		check(t, err)
		return cost{sum(t, string(text), "syscr"), sum(t, string(text), "rchar")}
	}
}

func opener[D store](t *testing.T, open func() (D, error)) func() store {
	return func() store {
		d, err := open()
		check(t, err)
		return d
	}
}

func startPostgres(t *testing.T) backend { return onSQLServer(t, sqltest.StartPostgres(t)) }
func startMariaDB(t *testing.T) backend  { return onSQLServer(t, sqltest.StartMariaDB(t)) }

func onSQLServer(t *testing.T, s *sqltest.Server) backend {
	m := startMeter(t, s.Addr)
	return onSQL(t, strings.Replace(s.URL, s.Addr, m.addr, 1), s.DB(), m.total)
}

func startSQLite(t *testing.T) backend {
	file := filepath.Join(t.TempDir(), "locks.db")
	db, err := sql.Open("sqlite", file)
	check(t, err)
	t.Cleanup(func() { db.Close() })
	return onSQL(t, "sqlite://"+file, db, localReads(t))
}

func onSQL(t *testing.T, url string, db *sql.DB, total func() cost) backend {
	return backend{
		open:  opener(t, func() (*sqllock.Driver, error) { return sqllock.Open(t.Context(), url, nil) }),
		total: total,
		sweep: sweepByWrite(t, 5*time.Second),
		entries: func() (n int) {
			check(t, db.QueryRow("SELECT COUNT(*) FROM pawl_lock").Scan(&n))
			return n
		},
	}
}

func startFiles(t *testing.T) backend {
	dir := t.TempDir()
	return backend{
		open:  opener(t, func() (*filelock.Driver, error) { return filelock.Open(dir, nil) }),
		total: localReads(t),
		sweep: func(d store) func() { return func() { d.Close() } },
		entries: func() int {
			files, err := os.ReadDir(dir)
			check(t, err)
			return len(files)
		},
	}
}

func startEtcd(t *testing.T) backend {
	cluster := etcdtest.Start(t, etcdtest.Options{})
	addr, client := cluster.Members[0].Addr, cluster.Client()
	lease, err := client.Grant(t.Context(), int64(day.Seconds())) // The driver gives each result its own.
	check(t, err)
	m := startMeter(t, addr)
	metric := func(name string) int64 {
		res, err := http.Get("http://" + addr + "/metrics")
		check(t, err)
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		check(t, err)
		return sum(t, string(text), name)
	}
	return backend{
		open:    opener(t, func() (*etcdlock.Driver, error) { return etcdlock.Open(t.Context(), "etcd://"+m.addr+"/locks", nil) }),
		total:   func() cost { return cost{metric("grpc_server_started_total"), m.bytes.Load()} },
		entries: func() int { return int(metric("etcd_debugging_mvcc_keys_total")) },
		addBatch: func(names []string) {
			var puts []clientv3.Op
			for _, name := range names {
				key := fmt.Sprintf("locks/%s/%x/y%s", name, lease.ID, driverkit.NewResultID())
				puts = append(puts, clientv3.OpPut(key, string(newValue()), clientv3.WithLease(lease.ID)))
			}
			_, err := client.Txn(t.Context()).Then(puts...).Commit()
			check(t, err)
		},
	}
}

func startZooKeeper(t *testing.T) backend {
	s := zktest.Start(t, zktest.Config{})
	conn, _, err := zk.Connect([]string{s.Addr}, time.Minute, zk.WithLogInfo(false))
	check(t, err)
	t.Cleanup(conn.Close)
	m := startMeter(t, s.Addr)
	return backend{
		open:    opener(t, func() (*zklock.Driver, error) { return zklock.Open(t.Context(), "zookeeper://"+m.addr+"/locks", nil) }),
		total:   func() cost { return cost{sum(t, s.Ask("srvr"), "Received"), m.bytes.Load()} },
		sweep:   sweepByWrite(t, 0),
		entries: func() int { return int(sum(t, s.Ask("srvr"), "Node count")) },
		addBatch: func(names []string) {
			buckets, _, err := conn.Children("/locks/%expiry") // that of the jobs
			check(t, err)
			var creates []any
			create := func(path string, data []byte) {
				creates = append(creates, &zk.CreateRequest{Path: "/locks/" + path, Data: data, Acl: zk.WorldACL(zk.PermAll)})
			}
			for _, name := range names {
				id := strings.Replace(driverkit.NewResultID(), ":", "-", 1)
				node := fmt.Sprintf("/_c_%s.done%d-lock-0000000000", id, day.Milliseconds())
				create(name, nil)
				create(name+node, newValue())
				create("%expiry/"+buckets[0]+node, []byte(name))
			}
			_, err = conn.Multi(creates...)
			check(t, err)
		},
	}
}

// countingTransport counts requests.
type countingTransport struct {
	next     http.RoundTripper
	requests atomic.Int64
}

func (c *countingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	c.requests.Add(1)
	return c.next.RoundTrip(r)
}

func startKubernetes(t *testing.T) backend {
	s := kubetest.Start(t)
	m := startMeter(t, strings.TrimPrefix(s.URL, "https://"))
	transport := &countingTransport{next: s.Client(s.Token).Transport}
	o := kubelock.Options{Namespace: kubetest.Namespace, Retention: -1}
	return backend{
		open: opener(t, func() (*kubelock.Driver, error) {
			return kubelock.New(&http.Client{Transport: transport}, "https://"+m.addr, o)
		}),
		total: func() cost { return cost{transport.requests.Load(), m.bytes.Load()} },
		sweep: sweepByCall(t),
		entries: func() int {
			list, err := s.Do(http.MethodGet, "/apis/coordination.k8s.io/v1/namespaces/"+o.Namespace+"/leases", "")
			check(t, err)
			return bytes.Count(list, []byte(`"uid"`))
		},
	}
}

// startS3 returns a backend whose sweep reads no record, since all are young. Package records counts those reads.
func startS3(t *testing.T) backend {
	s := s3test.Start(t, s3test.Options{})
	m := startMeter(t, s.Addr)
	client := s3test.Client(t, m.addr, s3test.Admin, s3test.Secret)
	return backend{
		open:    func() store { return s3lock.New(client, s3test.Bucket, &s3lock.Options{Retention: -1}) },
		total:   m.total,
		sweep:   sweepByCall(t),
		entries: func() int { return len(s.Keys(t, "pawl/")) },
	}
}
