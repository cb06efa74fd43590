package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestInstallationsThatCannotBePatchedAreRefused(t *testing.T) {
	changed := t.TempDir()
	first := filepath.Join(changed, "src", patches[0].file)
	if err := os.MkdirAll(filepath.Dir(first), 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(first, []byte("package runtime\n"), 0o666); err != nil {
		t.Fatal(err)
	}
	cache := t.TempDir()
	for want, installed := range map[string]installation{
		"not for go1.99.1":    {"go1.99.1", changed, cache},
		"in the module cache": {knownVersion + ".1", filepath.Join(cache, "toolchain"), cache},
		"exactly once":        {knownVersion + ".1", changed, cache},
	} {
		_, err := patchedFiles(installed)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
