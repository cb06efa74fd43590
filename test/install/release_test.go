package install

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReleaseChangesNothingIfItCannotFinish(t *testing.T) {
	repo := newRepository(t)
	repo.pinFromScratch()
	repo.announce("v0.1.0")
	repo.announce("v0.1.0-rc.01")
	state := func() string {
		return repo.run("sh", "-c", "git show-ref --head; git status --porcelain; git worktree list")
	}
	refuses := func(what, version, reason string) {
		t.Helper()
		before := state()
		out, err := repo.command("scripts/release", version).CombinedOutput()
		if err == nil || !strings.Contains(string(out), reason) {
			t.Errorf("%s: got %v, want a failure with %q:\n%s", what, err, reason, out)
		}
		if after := state(); after != before {
			t.Fatalf("%s: the repository was\n%s\nand is now\n%s", what, before, after)
		}
	}
	refuses("a version that the go command ignores", "v0.1.0-rc.01", "name a version")

	repo.git("switch", "--quiet", "--create", "feature")
	refuses("another branch", "v0.1.0", "switch to the branch main")
	repo.git("switch", "--quiet", "main")

	for _, step := range []struct{ what, hook, refused string }{
		{"one of the tags", "reference-transaction", `[ "$1" = prepared ] && grep -q '^0* [0-9a-f]*[1-9a-f].*tags/sqllock/v'`},
		{"the merge", "commit-msg", `grep -q 'continue after' "$1"`},
		{"the pins", "commit-msg", `grep -q 'update the pins' "$1"`},
	} {
		path := filepath.Join(repo.dir, ".git", "hooks", step.hook)
		script := fmt.Sprintf("#!/bin/sh\nif %s; then echo 'the hook refuses' >&2; exit 1; fi\n", step.refused)
		if err := os.WriteFile(path, []byte(script), 0o777); err != nil {
			t.Fatal(err)
		}
		refuses("a failure of "+step.what, "v0.1.0", "the hook refuses")
		os.Remove(path)
	}

	repo.run("scripts/release", "v0.1.0")
	repo.run("make", "pins-check")
	refuses("a second time", "v0.1.0", "v0.1.0 exists")
}

// Pins that ignore the tags would make main require modules that are older than the release.
func TestPinsNeedTheTags(t *testing.T) {
	repo := newRepository(t)
	repo.pinFromScratch()
	repo.release("v0.1.0")
	clone := &repository{t, t.TempDir()}
	repo.git("clone", "--quiet", "--no-tags", repo.dir, clone.dir)
	out, err := clone.command("make", "pins").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "git fetch --tags") {
		t.Errorf("make pins without the tags: %v\n%s", err, out)
	}
}
