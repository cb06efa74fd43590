//go:build unix

package s3test

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A user of this package has no Makefile of pawl.
func TestMissingServerIsExplained(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PAWL_SERVERS", dir)
	var s testkit.Standalone
	defer s.Close()
	err := s.Try(func() { Start(&s, Options{}) })
	for _, want := range []string{dir, "micromamba create", "seaweedfs", "PAWL_SERVERS"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error does not name %q: %v", want, err)
		}
	}
}
