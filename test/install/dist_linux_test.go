package install

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// goWithoutBuilds stands first in the PATH. It replaces all that scripts/dist compiles with empty files, and passes the
// other calls on to the go command.
const goWithoutBuilds = `#!/bin/sh
case "$1 $2" in
'-C tools') mkdir -p bin && install /dev/null bin/go-licenses && install /dev/null bin/govulncheck ;;
'build -C') while [ "$1" != -o ]; do shift; done; : >"$2" && chmod +x "$2" ;;
'run -C') install -D /dev/null "$6/man/man1/pawl.1" ;;
*) PATH=${PATH#*:} exec go "$@" ;;
esac
`

func TestDist(t *testing.T) {
	repo := newRepository(t)
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "go"), []byte(goWithoutBuilds), 0o777); err != nil {
		t.Fatal(err)
	}
	repo.run("sh", "-c", `umask 077; PATH=$0:$PATH PLATFORMS='linux/amd64 darwin/arm64 windows/amd64' scripts/dist`, bin)

	// An entry "./" would give its owner and its mode to the directory in which root unpacks the archive.
	t.Run("an archive has only files that all can read", func(t *testing.T) {
		var got []string
		for line := range strings.Lines(repo.run("tar", "-tvzf", "dist/v0.0.0-dev/pawl_0.0.0-dev_darwin_arm64.tar.gz")) {
			fields := strings.Fields(line)
			got = append(got, fields[0]+" "+fields[len(fields)-1])
		}

		want := []string{"-rw-r--r-- LICENSE", "-rw-r--r-- LICENSES.txt", "-rwxr-xr-x pawl"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})

	// GitHub renames an uploaded file with a tilde, so SHA256SUMS would not list what users download.
	t.Run("a pre-release has a tilde only in its Debian version", func(t *testing.T) {
		const name = "pawl_0.0.0-dev_amd64.deb"
		if sums := repo.read("dist/v0.0.0-dev/SHA256SUMS"); !strings.Contains(sums, name) {
			t.Fatalf("SHA256SUMS lacks %s:\n%s", name, sums)
		}

		version := repo.run("dpkg-deb", "--field", "dist/v0.0.0-dev/"+name, "Version")
		if got, want := strings.TrimSpace(version), "0.0.0~dev"; got != want {
			t.Errorf("the package has the version %q, want %q", got, want)
		}
	})

	t.Run("the notices are complete", func(t *testing.T) {
		notices := repo.read("dist/v0.0.0-dev/LICENSES.txt")
		for part, want := range map[string]string{
			"the C library of SQLite":       "musl",
			"the Noto fonts":                "SIL OPEN FONT LICENSE",
			"the Roboto font":               "The Roboto Project Authors",
			"FreeType's credit":             "based in part on the work of the FreeType Team",
			"FreeType's licence":            "The FreeType Project LICENSE",
			"a module of macOS and Windows": "======== github.com/ncruces/go-strftime/",
			"a module of Windows":           "======== github.com/inconshreveable/mousetrap/",
		} {
			if !strings.Contains(notices, want) {
				t.Errorf("%s: LICENSES.txt lacks %q", part, want)
			}
		}

		if strings.Contains(notices, "/.github/workflows/") {
			t.Error("LICENSES.txt has a workflow that is named like a licence")
		}
	})
}
