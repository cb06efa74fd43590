package main

import (
	"context"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
)

// deleteEtcd deletes all keys, as etcdctl del --prefix does.
func deleteEtcd(c *etcdtest.Cluster) {
	cli := c.Client()
	defer cli.Close()
	ctx, stop := context.WithTimeout(context.Background(), timeout)
	defer stop()
	cli.Delete(ctx, "", clientv3.WithPrefix())
}

// deleteZooKeeper deletes all nodes but ZooKeeper's own, as zkCli's deleteall does.
func deleteZooKeeper(addrs string) {
	conn, _, err := zk.Connect(strings.Split(addrs, ","), 10*time.Second, zk.WithLogInfo(false))
	if err != nil {
		return
	}
	defer conn.Close()
	var clear func(path string)
	clear = func(path string) {
		children, _, _ := conn.Children(path)
		for _, c := range children {
			if child := strings.TrimSuffix(path, "/") + "/" + c; child != "/zookeeper" {
				clear(child)
				conn.Delete(child, -1)
			}
		}
	}
	clear("/")
}
