// These are the tests of a user who has downloaded pawl's test packages.
package main

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	_ "github.com/pawl-lock/pawl/fence/guardtest"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/s3lock/s3test"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestEtcd(t *testing.T)       { etcdtest.Start(t, etcdtest.Options{}) }
func TestKubernetes(t *testing.T) { kubetest.Start(t) }
func TestMariaDB(t *testing.T)    { sqltest.StartMariaDB(t) }
func TestPostgres(t *testing.T)   { sqltest.StartPostgres(t) }
func TestRedis(t *testing.T)      { redistest.Start(t) }
func TestS3(t *testing.T)         { s3test.Start(t, s3test.Options{}) }
func TestZooKeeper(t *testing.T)  { zktest.Start(t, zktest.Config{}) }

var (
	backends sync.Map
	kinds    = []driver.Kind{driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits, driver.Leader, driver.Once}
)

func open(t testing.TB) driver.Driver {
	backend, _ := backends.LoadOrStore(t, memlock.New())
	return backend.(*memlock.Driver).Share()
}

func TestDriverSuite(t *testing.T) {
	drivertest.Run(t, drivertest.Harness{Open: open, Kinds: kinds, Bubble: synctest.Test})
}

func TestClientSuite(t *testing.T) {
	clienttest.Run(t, clienttest.Harness{Open: open, Kinds: kinds, Bubble: synctest.Test})
}
