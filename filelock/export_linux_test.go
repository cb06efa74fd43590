package filelock

import (
	"os"
	"testing"
)

// SetMounts replaces the mount table of this process until the test ends.
func SetMounts(t *testing.T, text string) {
	original := mountTable
	t.Cleanup(func() { mountTable = original })
	mountTable = t.TempDir() + "/mountinfo"
	if err := os.WriteFile(mountTable, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
