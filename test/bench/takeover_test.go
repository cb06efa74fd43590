package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// Only make bench-peers runs the benchmark, so no other test notices if it is moved.
func TestTakeoverBenchmarkIsInItsDirectory(t *testing.T) {
	source, err := os.ReadFile(filepath.Join("..", "..", takeoverDir, "election_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(source, []byte("\nfunc BenchmarkTakeover(")) {
		t.Errorf("%s has no BenchmarkTakeover", takeoverDir)
	}
}
