// Package redisson_test tests redislock beside what Java runs: Redisson itself, and Spring Integration's lock registry,
// which Maven brings. Processes of both sides do what the tests tell them, so that a test is written once and run in
// both directions, and either side can be killed.
package redisson_test

import (
	"flag"
	"log"
	"os"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var java *testkit.JavaPeer

func TestMain(m *testing.M) {
	if os.Getenv(peerEnv) != "" {
		bePeer(os.Args[1:])
		return
	}
	flag.Set("test.parallel", "16") // they wait more than they work
	var err error
	if java, err = testkit.BuildJavaPeer(); err != nil {
		log.Fatal(err)
	}
	defer java.Remove()
	m.Run()
}
