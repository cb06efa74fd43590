package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

// An entry is one key, node, row, object or file of a backend.
type entry struct {
	name   string // it contains the name of its lock
	delete func() // it may be gone already
}

// deleteEntry deletes one entry, usually one of the steady program's lock with that name. It retries for a while if
// there is none, and fails the trial if that does not help.
func (x *experiment) deleteEntry(lock string, pick int) {
	wanted := x.steadyName(lock)
	if pick%4 == 0 {
		wanted = x.tag()
	}
	for begin := time.Now(); time.Since(begin) < timeout; time.Sleep(20 * time.Millisecond) {
		entries := slices.DeleteFunc(x.servers.entries(), func(e entry) bool { return !strings.Contains(e.name, wanted) })
		if len(entries) > 0 {
			entries[pick/4%len(entries)].delete()
			return
		}
		wanted = x.tag()
	}
	x.fail(fmt.Errorf("no entry of the backend contains %q", wanted))
}

func redisEntries(primaries []*redistest.Server) (all []entry) {
	for _, s := range primaries {
		reply, _ := s.Command("KEYS", "*")
		keys, _ := reply.AsStrSlice()
		for _, key := range keys {
			all = append(all, entry{key, func() { s.Command("DEL", key) }})
		}
	}
	return all
}

// sqlEntries returns the rows of the locks.
func sqlEntries(db *sql.DB, placeholder string) (all []entry) {
	rows, err := db.Query("SELECT name FROM pawl_lock")
	if err != nil {
		return nil
	}
	defer rows.Close()
	for rows.Next() {
		var key []byte
		if rows.Scan(&key) == nil {
			all = append(all, entry{string(key), func() { db.Exec("DELETE FROM pawl_lock WHERE name = "+placeholder, key) }})
		}
	}
	return all
}

func fileEntries(dir string) (all []entry) {
	files, _ := filepath.Glob(filepath.Join(dir, "lock-*"))
	for _, f := range files {
		all = append(all, entry{filepath.Base(f), func() { os.Remove(f) }})
	}
	return all
}

func s3Entries(t testing.TB, s *s3test.Server) (all []entry) {
	for _, key := range s.Keys(t, "locks/") {
		all = append(all, entry{key, func() { s.Delete(t, key) }})
	}
	return all
}

const leasesPath = "/apis/coordination.k8s.io/v1/namespaces/" + kubetest.Namespace + "/leases"

func kubernetesEntries(s *kubetest.Server) (all []entry) {
	var list struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	text, _ := s.Do(http.MethodGet, leasesPath, "")
	json.Unmarshal(text, &list)
	for _, item := range list.Items {
		name := item.Metadata.Name
		all = append(all, entry{name, func() { s.Do(http.MethodDelete, leasesPath+"/"+name, "") }})
	}
	return all
}

func etcdEntries(c *etcdtest.Cluster) (all []entry) {
	cli := c.Client()
	defer cli.Close()
	ctx, stop := context.WithTimeout(context.Background(), timeout)
	defer stop()
	response, err := cli.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil
	}
	for _, kv := range response.Kvs {
		all = append(all, entry{string(kv.Key), func() { deleteEtcd(c, string(kv.Key)) }})
	}
	return all
}

// deleteEtcd deletes keys, as etcdctl del does.
func deleteEtcd(c *etcdtest.Cluster, key string, opts ...clientv3.OpOption) {
	cli := c.Client()
	defer cli.Close()
	ctx, stop := context.WithTimeout(context.Background(), timeout)
	defer stop()
	cli.Delete(ctx, key, opts...)
}

func connectZooKeeper(t testing.TB, addrs string) *zk.Conn {
	conn, _, err := zk.Connect(strings.Split(addrs, ","), 10*time.Second, zk.WithLogInfo(false))
	check(t, err)
	return conn
}

// walkZooKeeper calls f for all nodes below a parent but ZooKeeper's own, children first. It returns how many children
// the parent has.
func walkZooKeeper(conn *zk.Conn, parent string, f func(node string, children int)) int {
	children, _, _ := conn.Children(parent)
	for _, c := range children {
		if child := path.Join(parent, c); child != "/zookeeper" {
			f(child, walkZooKeeper(conn, child, f))
		}
	}
	return len(children)
}

// zooKeeperEntries returns the nodes without children, since no others can be deleted.
func zooKeeperEntries(t testing.TB, addrs string) (all []entry) {
	conn := connectZooKeeper(t, addrs)
	defer conn.Close()
	walkZooKeeper(conn, "/", func(node string, children int) {
		if children == 0 {
			all = append(all, entry{node, func() {
				conn := connectZooKeeper(t, addrs)
				defer conn.Close()
				conn.Delete(node, -1)
			}})
		}
	})
	return all
}

// deleteZooKeeper deletes all nodes but ZooKeeper's own, as zkCli's deleteall does.
func deleteZooKeeper(t testing.TB, addrs string) {
	conn := connectZooKeeper(t, addrs)
	defer conn.Close()
	walkZooKeeper(conn, "/", func(node string, _ int) { conn.Delete(node, -1) })
}
