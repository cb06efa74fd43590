// Command simoverlay writes a build overlay with which the Go runtime draws its random decisions from a seed, so that a
// run of the simulator in test/sim repeats exactly. It does not change the Go installation.
//
//	eval "go test $(simoverlay DIR) ."
//
// It writes the overlay to DIR and prints the flags that make the go command use it, quoted for a shell. If it cannot
// patch the installed Go version, it says so on standard error and prints no flags. The simulator then still runs, but
// seeds do not repeat.
package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"go/version"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// knownVersion is the Go release against whose source the patches were reviewed.
const knownVersion = "go1.27"

//go:embed runtime.go.txt
var runtimeAddition string

// installation is what go env reports about the go command in PATH.
type installation struct{ GOVERSION, GOROOT, GOMODCACHE string }

func main() {
	log.SetFlags(0)
	log.SetPrefix("simoverlay: ")
	if len(os.Args) != 2 {
		log.Fatal("usage: simoverlay DIR")
	}
	installed, err := findGo()
	if err != nil {
		log.Fatal(err)
	}
	files, err := patchedFiles(installed)
	if err != nil {
		log.Printf("%v. The simulator runs without the overlay, so seeds do not repeat exactly.", err)
		return
	}
	overlay, err := write(os.Args[1], files)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("-overlay='%s' -tags=seeded\n", strings.ReplaceAll(overlay, "'", `'\''`))
}

func findGo() (installation, error) {
	var installed installation
	out, err := exec.Command("go", "env", "-json", "GOVERSION", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return installed, fmt.Errorf("go env: %w", err)
	}
	err = json.Unmarshal(out, &installed)
	return installed, err
}

// patchedFiles returns the new text of each file, by its path in the installation.
func patchedFiles(installed installation) (map[string]string, error) {
	if version.Lang(installed.GOVERSION) != knownVersion {
		return nil, fmt.Errorf("the patches are for %s, not for %s", knownVersion, installed.GOVERSION)
	}
	if strings.HasPrefix(installed.GOROOT, installed.GOMODCACHE+string(filepath.Separator)) {
		return nil, fmt.Errorf("%s is in the module cache, where an overlay cannot replace files", installed.GOVERSION)
	}
	source := filepath.Join(installed.GOROOT, "src")
	files := map[string]string{filepath.Join(source, "runtime", "sim.go"): runtimeAddition}
	for _, p := range patches {
		path := filepath.Join(source, p.file)
		if files[path] == "" {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			files[path] = string(text)
		}
		if strings.Count(files[path], p.old) != 1 {
			return nil, fmt.Errorf("%s of %s does not contain %q exactly once", p.file, installed.GOVERSION, p.old)
		}
		files[path] = strings.Replace(files[path], p.old, p.new, 1)
	}
	return files, nil
}

// write stores files in dir, and returns the path of the overlay that lists them.
func write(dir string, files map[string]string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for path, text := range files {
		replace[path] = filepath.Join(dir, filepath.Base(filepath.Dir(path))+"_"+filepath.Base(path)+".txt")
		if err := os.WriteFile(replace[path], []byte(text), 0o666); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, list, 0o666)
}
