package compat

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// latest is the latest release. It gets every check. If the calls of the peer program change, add a file to testdata/peer.
var latest = &release{commit: "f8cb0de3", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go",
	"api_2392d8fb.go"}}

// writers are the commits whose stored data must open: the latest release, and each that has changed what is stored.
var writers = []*release{
	format1,
	{commit: "97822b1", peerAPI: latest.peerAPI[:1], lacks: []string{"sqlite", "kubernetes", "s3"}},
	{commit: "b907bf7", peerAPI: latest.peerAPI[:2]},
	{commit: "e5246f07", peerAPI: latest.peerAPI[:3]},
	{commit: "924b26fb", peerAPI: latest.peerAPI[:4]},
	beforeLongMinimumHolds,
	beforeJobChanges,
	latest,
}

// format1 writes stored format 1, which needs a migration.
var format1 = &release{commit: "6ad6850", peerAPI: []string{"api_6ad6850.go"}, lacks: []string{"file", "kubernetes", "s3"}}

// beforeLongMinimumHolds has only minimum holds that end with their session of ZooKeeper.
var beforeLongMinimumHolds = &release{commit: "8b2f7391", peerAPI: latest.peerAPI[:4]}

// beforeJobChanges does not announce an operator's actions to the nodes of a job, and stores requests for reruns in
// another way. On Redis, each of its processes decides by itself whether backups are kept, and where.
var beforeJobChanges = &release{commit: "2392d8fb", peerAPI: latest.peerAPI[:5]}

type release struct {
	commit  string
	peerAPI []string // the files api_COMMIT.go of testdata/peer that it needs
	lacks   []string // the backends in which it has no locks
}

// eachWriter runs f in a subtest for each of writers.
func eachWriter(t *testing.T, f func(t *testing.T, old *tree)) {
	for _, r := range writers {
		t.Run(r.commit, func(t *testing.T) { f(t, r.tree(t)) })
	}
}

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "6") // the tests mostly wait; the command line overrides this
	flag.Parse()
	testkit.IsolateFromClouds()
	var err error
	if scratch, err = os.MkdirTemp("", "pawl-compat"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}
