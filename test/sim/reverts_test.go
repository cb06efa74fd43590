package sim

// Each patch in testdata/reverts puts a known fault back, and the program of the same name finds that fault. The tests
// here replay those programs. scripts/reverts.sh verifies that each fails with its patch, and saves new ones.

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// Any change to pawl changes what a seed does, so a saved program is replayed under replaySeeds seeds. If its fault
// shows under reliableFailures of them, as many other seeds are very unlikely to miss it.
const (
	replaySeeds      = 100
	reliableFailures = 8
)

func TestKnownFaults(t *testing.T) {
	for _, patch := range patches(t) {
		stem := strings.TrimSuffix(patch, ".patch")
		t.Run(filepath.Base(stem), func(t *testing.T) {
			b, p, err := readProgram(stem + ".json")
			if err != nil {
				t.Fatalf("%v; make reverts saves a program for each patch", err)
			}
			if failures := replayUnderSeeds(t.Context(), t, b, p); len(failures) > 0 {
				t.Errorf("VIOLATION: %d of %d seeds fail, first %s", len(failures), replaySeeds, failures[0])
			}
		})
	}
}

func TestPatchesApply(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, patch := range patches(t) {
		cmd := exec.Command("git", "-C", root, "apply", "--check", filepath.Join("test", "sim", patch))
		// If a source archive is unpacked inside another repository, git would skip the patch and succeed.
		cmd.Env = append(os.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(root))
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s does not apply; rewrite it for the present code: %v\n%s", patch, err, out)
		}
	}
}

func patches(t *testing.T) []string {
	paths, err := filepath.Glob("testdata/reverts/*.patch")
	if err != nil || len(paths) == 0 {
		t.Fatalf("found no patches: %v", err)
	}
	return paths
}

// replayUnderSeeds runs p under its own seed and the following ones, until ctx ends, and describes each run that fails.
func replayUnderSeeds(ctx context.Context, t *testing.T, b *backend, p *workload.Program) (failures []string) {
	for i := range uint64(replaySeeds) {
		if ctx.Err() != nil {
			break
		}
		reseeded := *p
		reseeded.Seed += i
		r := runAndCollect(t, b, &reseeded, logNothing)
		if len(r.violations) > 0 {
			failures = append(failures, fmt.Sprintf("seed %d: %v", reseeded.Seed, r.violations[0]))
		}
	}
	return failures
}

// saveIfBest writes p to the file that -save names, if it fails under more seeds than the programs before it.
func (s *search) saveIfBest(t *testing.T, p *workload.Program) {
	ctx, cancel := context.WithTimeout(t.Context(), *shrinkFlag)
	defer cancel()
	failures := len(replayUnderSeeds(ctx, t, s.backend, p))
	if ctx.Err() != nil {
		fmt.Printf("the program of the seed %d fails, but is too slow to replay under %d seeds\n", p.Seed, replaySeeds)
		return
	}
	if failures <= s.savedFailures {
		return
	}
	s.savedFailures = failures
	writeProgram(t, *saveFlag, p)
}
