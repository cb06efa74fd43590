package compat

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// releases are the commits that count as released, oldest first. A new one needs a line here and, if the calls of the
// peer program differ, a file in testdata/peer.
var releases = []*release{
	{commit: "6ad6850", peerAPI: []string{"api_6ad6850.go"}, lacks: []string{"file", "kubernetes", "s3"}, format1: true},
	{commit: "97822b1", peerAPI: []string{"api_97822b1.go"}, lacks: []string{"sqlite", "kubernetes", "s3"}},
	{commit: "b907bf7", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go"}},
	{commit: "e5246f07", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go"}},
	{commit: "924b26fb", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "44f2e5f7", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "20ae15cb", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "c0519c61", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "704d71ec", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "b898efd9", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "b3d843c8", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "c80c28bd", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "8db264c2", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
	{commit: "8b630340", peerAPI: []string{"api_97822b1.go", "api_b907bf7.go", "api_e5246f07.go", "api_924b26fb.go"}},
}

// writers are the commits whose stored data is read.
var writers = releases[:5]

type release struct {
	commit  string
	peerAPI []string // the files api_COMMIT.go of testdata/peer that it needs
	lacks   []string // the backends in which it has no locks
	format1 bool     // its data needs a migration; TestCommand and TestGuards check it only if -base names it
}

var base = flag.String("base", "", "run every check against this released `commit` only, or against the \"latest\"")

// bases returns the releases to check against.
func bases() []*release {
	if *base == "latest" {
		return releases[len(releases)-1:]
	}
	return slices.DeleteFunc(slices.Clone(releases), func(r *release) bool { return *base != "" && r.commit != *base })
}

// eachBase runs f in a subtest for each release of the current stored format, or for the one that -base names.
func eachBase(t *testing.T, f func(t *testing.T, old *tree)) {
	for _, r := range bases() {
		if !r.format1 || *base != "" {
			t.Run(r.commit, func(t *testing.T) { f(t, r.tree(t)) })
		}
	}
}

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "6") // the tests mostly wait; the command line overrides this
	flag.Parse()
	testkit.IsolateFromClouds()
	if len(bases()) == 0 {
		fmt.Fprintf(os.Stderr, "-base %s is not listed in releases_test.go\n", *base)
		os.Exit(2)
	}
	var err error
	if scratch, err = os.MkdirTemp("", "pawl-compat"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}
