package analyzer_test

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/tools/go/analysis/analysistest"

	"github.com/pawl-lock/pawl/pawlvet/analyzer"
)

// The cases in testdata are a module that requires the real clients. analysistest loads it without network access.
func TestMain(m *testing.M) {
	download := exec.Command("go", "-C", "testdata", "mod", "download")
	download.Env = append(os.Environ(), "GOWORK=off")
	if out, err := download.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "%v\n%s", err, out)
		os.Exit(1)
	}
	m.Run()
}

func TestCases(t *testing.T) {
	t.Parallel()
	analysistest.RunWithSuggestedFixes(t, analysistest.TestData(), analyzer.New(), "./...")
}
