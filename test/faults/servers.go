package main

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/s3lock/s3test"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func startEtcd(t testing.TB) *servers {
	c := etcdtest.Start(t, etcdtest.Options{Members: 3})
	s := &servers{url: c.URL, deleteAll: func() { deleteEtcd(c, "", clientv3.WithPrefix()) },
		entries: func() []entry { return etcdEntries(c) }}
	var dirs []string
	for _, m := range c.Members {
		s.addrs, s.nodes, dirs = append(s.addrs, m.Addr), append(s.nodes, m), append(dirs, filepath.Join(m.Dir, "data"))
	}
	s.loseStorage = func() { restartEmpty(s.nodes, dirs...) }
	return s
}

func startZooKeeper(t testing.TB) *servers {
	e := zktest.StartEnsemble(t, 3, zktest.Config{Sync: true})
	s := &servers{url: "zookeeper://" + e.Addrs(), deleteAll: func() { deleteZooKeeper(t, e.Addrs()) },
		entries: func() []entry { return zooKeeperEntries(t, e.Addrs()) },
		deny:    func() { setZooKeeperACL(t, e.Addrs(), zk.PermRead|zk.PermAdmin) },
		allow:   func() { setZooKeeperACL(t, e.Addrs(), zk.PermAll) }}
	var dirs []string
	for _, z := range e {
		s.addrs, s.nodes = append(s.addrs, z.Addr), append(s.nodes, zooKeeperNode{z, t})
		dirs = append(dirs, filepath.Join(z.Dir, "data", "version-2"))
	}
	s.loseStorage = func() { restartEmpty(s.nodes, dirs...) }
	return s
}

// zooKeeperNode adapts a ZooKeeper server to node.
type zooKeeperNode struct {
	*zktest.Server
	t testing.TB
}

func (z zooKeeperNode) Restart() {
	if err := z.Server.Restart(); err != nil {
		z.t.Fatal(err)
	}
}

func startS3(t testing.TB) *servers {
	s := s3test.Start(t, s3test.Options{})
	addr := s.StartQueue()
	url := strings.Replace(s.URL("locks"), s.Addr, addr, 1) + "&poll=100ms"
	return &servers{url: url, addrs: []string{addr}, nodes: []node{s},
		deleteAll:   func() { s.Delete(t, "locks/") },
		entries:     func() []entry { return s3Entries(t, s) },
		loseStorage: func() { restartEmpty([]node{s}, s.DataDir()) }}
}

func startS3BehindProxy(t testing.TB) *servers {
	s := startS3(t)
	addHTTPProxy(t, s, nil)
	return s
}

func startDirectory(t testing.TB) *servers {
	dir := tempDir(t)
	return &servers{url: "file://" + dir, entries: func() []entry { return fileEntries(dir) }, deleteAll: func() {
		for _, e := range fileEntries(dir) {
			e.delete()
		}
	}}
}

// tempDir stands in for t.TempDir, which testkit.Standalone lacks.
func tempDir(t testing.TB) string {
	dir, err := os.MkdirTemp("", "pawl-faults-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// restartEmpty restarts servers without their data directories.
func restartEmpty(nodes []node, dirs ...string) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, dir := range dirs {
		os.RemoveAll(dir)
	}
	restart(nodes)
}

// restart starts servers concurrently, because a member of a quorum is not ready without the others.
func restart(nodes []node) {
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(n.Restart)
	}
	wg.Wait()
}
