package compat

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// jsonKeysRemain compares the keys, and the types of their values, in the JSON that the commands print.
func jsonKeysRemain(t *testing.T, old, now shell) {
	keys := func(s shell) map[string][]string {
		name := s.occupy()
		found := map[string][]string{
			"ls --watch":   jsonKeys(t, s.firstLine("ls", "--json", "--watch", name)),
			"--log-format": jsonKeys(t, s.run("run", "--log-format", "json", "-n", "-p", "1", name, "true").stderr),
		}
		for _, command := range []string{
			"ls --json NAME",
			"inspect --json NAME",
			"doctor --json",
			"run --status-fd 1 NAME-free true",
			"run --status-fd 1 -n -p 1 NAME true",
			"seckill --json --buyers 20 --stock 2 --servers 1 --strategy " + old.complete("seckill", "--strategy", "")[1] +
				" --backend URL",
			"bench --json --rounds 1 --duration 50ms --warmup 10ms --case " + old.complete("bench", "--case", "")[0] +
				" --backend URL",
		} {
			args := strings.Fields(strings.NewReplacer("NAME", name, "URL", s.backend).Replace(command))
			found[command] = jsonKeys(t, s.run(args...).stdout)
		}
		return found
	}
	is := keys(now)
	for command, was := range keys(old) {
		if len(was) == 0 {
			t.Errorf("the release printed no JSON for %s", command)
		}
		remain(t, command+": the key", was, is[command])
	}
}

// occupy returns the name of a semaphore that has a holder and a waiter, so that optional keys appear.
func (s shell) occupy() string {
	name := newName()
	s.hold("--reason", "compatibility", "-p", "1", name)
	s.start("run", "-p", "1", name, "true")
	testkit.Eventually(s.t, "the waiter is visible", func() bool {
		return strings.Contains(s.run("inspect", "--json", name).stdout, `"waiters":1`)
	})
	return name
}

// firstLine returns the first line that a command prints, or "" if it ends without one.
func (s shell) firstLine(args ...string) string {
	line, _ := s.start(args...).ReadString('\n')
	return line
}

// jsonKeys returns the paths and types of all values in a stream of JSON, such as ".holders[].pid (float64)". A null
// has no type to compare and is left out.
func jsonKeys(t *testing.T, text string) []string {
	keys := map[string]bool{}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case nil:
		case map[string]any:
			for key, member := range v {
				walk(path+"."+key, member)
			}
		case []any:
			for _, element := range v {
				walk(path+"[]", element)
			}
		default:
			keys[fmt.Sprintf("%s (%T)", path, v)] = true
		}
	}
	for in := json.NewDecoder(strings.NewReader(text)); in.More(); {
		var v any
		if err := in.Decode(&v); err != nil {
			t.Fatalf("%v in %q", err, text)
		}
		walk("", v)
	}
	return slices.Sorted(maps.Keys(keys))
}

// jsonTagsRemain covers the keys that appear only in states that no test here reaches: each key that the source of the
// release's output declares must still be declared somewhere.
func jsonTagsRemain(t *testing.T, old, now shell) {
	was := jsonTags(t, old.dir, "admin", "fence", "cmd/pawl")
	if len(was) == 0 {
		t.Fatal("the JSON tags of the release were not found")
	}
	remain(t, "the JSON key", was, jsonTags(t, now.dir, "admin", "fence", "cmd/pawl", "internal"))
}

func jsonTags(t *testing.T, root string, paths ...string) []string {
	tag := regexp.MustCompile(`json:"(\w+)`)
	tags := map[string]bool{}
	for _, path := range paths {
		err := filepath.WalkDir(filepath.Join(root, path), func(file string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
				return err
			}
			text, err := os.ReadFile(file)
			for _, m := range tag.FindAllSubmatch(text, -1) {
				tags[string(m[1])] = true
			}
			return err
		})
		must(t, err)
	}
	return slices.Sorted(maps.Keys(tags))
}
