package main

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// The functions in this file start servers whose clients can lose their privileges.

// sqlTables are those that docs/operations/security.md grants access to.
var sqlTables = []string{"pawl_lock", "pawl_lock_process", "pawl_lock_state"}

// withSQLUser creates the tables, and makes the clients a user who has only the documented privileges.
func withSQLUser(t testing.TB, server *sqltest.Server, libraries []string, createUser string) *servers {
	d, err := sqllock.Open(context.Background(), server.URL, nil)
	check(t, err)
	check(t, d.Close())
	db := server.DB()
	execAll(t, db, createUser)
	forEachTable := func(format string) {
		for _, table := range sqlTables {
			execAll(t, db, fmt.Sprintf(format, table))
		}
	}
	s := sqlServers(server, libraries)
	scheme, _, _ := strings.Cut(s.url, "://")
	_, location, _ := strings.Cut(s.url, "@")
	s.url = scheme + "://app:app@" + location
	s.deny = func() { forEachTable("REVOKE SELECT, INSERT, UPDATE, DELETE ON %s FROM app") }
	s.allow = func() { forEachTable("GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO app") }
	s.allow()
	return s
}

func startPostgresWithUser(t testing.TB) *servers {
	return withSQLUser(t, sqltest.StartPostgres(t), postgresLibraries, "CREATE USER app PASSWORD 'app'")
}

func (p mysqlProduct) startWithUser(t testing.TB) *servers {
	return withSQLUser(t, p.start(t), mysqlLibraries, "CREATE USER app IDENTIFIED BY 'app'")
}

// startEtcdWithUser enables authentication, and makes the clients a user whose role can lose its permission.
func startEtcdWithUser(t testing.TB) *servers {
	c := etcdtest.Start(t, etcdtest.Options{Members: 3, Args: []string{"--bcrypt-cost=4"}})
	ctx := context.Background()
	must := func(_ any, err error) { check(t, err) }
	anonymous := c.Client()
	for _, name := range []string{"root", "app"} {
		must(anonymous.RoleAdd(ctx, name))
		must(anonymous.UserAdd(ctx, name, name))
		must(anonymous.UserGrantRole(ctx, name, name))
	}
	must(anonymous.AuthEnable(ctx))
	root, err := clientv3.New(clientv3.Config{Endpoints: anonymous.Endpoints(), Username: "root", Password: "root",
		Logger: anonymous.GetLogger()})
	check(t, err)
	t.Cleanup(func() { root.Close() })

	const prefix = "locks/"
	end := clientv3.GetPrefixRangeEnd(prefix)
	s := &servers{url: strings.Replace(c.URL, "://", "://app:app@", 1) + "/locks"}
	s.deny = func() { must(root.RoleRevokePermission(ctx, "app", prefix, end)) }
	s.allow = func() {
		must(root.RoleGrantPermission(ctx, "app", prefix, end, clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	s.allow()
	return s
}

// setZooKeeperACL gives everybody only these permissions on every node. ZooKeeper's ACLs are not inherited.
func setZooKeeperACL(t testing.TB, addrs string, permissions int32) {
	conn := connectZooKeeper(t, addrs)
	defer conn.Close()
	set := func(node string, _ int) { conn.SetACL(node, zk.WorldACL(permissions), -1) } // The node may be gone.
	set("/", 0)
	walkZooKeeper(conn, "/", set)
}

// withoutCredentials lets s.deny remove the credentials from each request, so that the real server refuses it.
func withoutCredentials(s *servers, next http.Handler) http.Handler {
	var denied atomic.Bool
	s.deny = func() { denied.Store(true) }
	s.allow = func() { denied.Store(false) }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if denied.Load() {
			r = r.Clone(r.Context())
			r.Header.Del("Authorization")
		}
		next.ServeHTTP(w, r)
	})
}
