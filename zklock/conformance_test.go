package zklock_test

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// server is shared by the tests of this package that do not harm it.
var server *zktest.Server

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "12") // the tests hardly compute; they wait
	flag.Parse()
	if flag.Lookup("test.list").Value.String() != "" || flag.Lookup("test.fuzz").Value.String() != "" {
		os.Exit(m.Run()) // they need no server
	}
	os.Exit(func() int {
		var err error
		if server, err = zktest.New(zktest.Config{}); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer server.Close()
		return m.Run()
	}())
}

// session is the session timeout of most tests: as short as a busy machine allows.
const session = 5 * time.Second

func TestConformance(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{})
	raw := connect(t, s.Addr, 20*time.Second)
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			return open(t, "zookeeper://"+s.Addr+"/locks", &zklock.Options{SessionTimeout: session})
		},
		Kinds:       testkit.AllKinds,
		MinTTL:      time.Second,
		WriterFirst: true,
		Lost:        true,
		Denied: func(t testing.TB) driver.Driver {
			_, err := raw.Create("/denied", nil, 0, zk.WorldACL(zk.PermRead))
			if err != nil && err != zk.ErrNodeExists {
				t.Fatal(err)
			}
			return open(t, "zookeeper://"+s.Addr+"/denied", nil)
		},
		Delete: func(t testing.TB, name string) {
			if !deleteAll(t, raw, "/locks/"+name) {
				t.Fatalf("nothing to delete of %q", name)
			}
		},
		Stall: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
	})
}

func (quiet) Printf(string, ...any) {}
