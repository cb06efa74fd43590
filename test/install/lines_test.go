package install

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// clientLibraries has the libraries with which each module reaches a server or a scheduler. A module requires their oldest
// supported versions, which can have known flaws.
var clientLibraries = map[string][]string{
	root:                        nil,
	root + "/redislock":         {rueidis},
	root + "/redislock/goredis": {goRedis},
	root + "/sqllock":           {"github.com/jackc/pgx/v5", "github.com/go-sql-driver/mysql"},
	root + "/etcdlock":          {"go.etcd.io/etcd/client/v3", "google.golang.org/grpc"},
	root + "/zklock":            {"github.com/go-zookeeper/zk"},
	root + "/s3lock":            {"github.com/aws/aws-sdk-go-v2/config", "github.com/aws/aws-sdk-go-v2/service/s3"},
	root + "/cronlock":          {"github.com/robfig/cron/v3"},
}

var installLine = regexp.MustCompile("go get (" + root + "[^@\\s]*)@[^`#\n]*")

// followInstallLines runs each line of the manual that gets a module of pawl, in a new module. It must select the newest
// version of that module's client libraries, and the module must build with them.
func (s *user) followInstallLines(t *testing.T, repo *repository) {
	// Not the module cache, whose newest version is whichever this machine happens to have.
	online := &user{append(slices.Clone(s.env), "GOPROXY="+goEnv(t, "GOPROXY"))}
	pages, _ := filepath.Glob(filepath.Join(repo.dir, "docs", "*.md"))
	readmes, _ := filepath.Glob(filepath.Join(repo.dir, "README*.md"))
	seen := map[string]bool{}
	for _, path := range append(readmes, pages...) {
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range installLine.FindAllStringSubmatch(string(page), -1) {
			line, module := strings.TrimSpace(match[0]), match[1]
			if !seen[line] {
				seen[line] = true
				t.Run(filepath.Base(path), func(t *testing.T) { online.followInstallLine(t, line, module) })
			}
		}
	}
	if len(seen) < len(clientLibraries) {
		t.Errorf("found %d install lines for %d modules", len(seen), len(clientLibraries))
	}
}

func (s *user) followInstallLine(t *testing.T, line, module string) {
	libraries, known := clientLibraries[module]
	if !known {
		t.Fatalf("add %s to clientLibraries", module)
	}
	dir := s.newModule(t, "package main\n\nimport _ \""+module+"\"\n\nfunc main() {}\n")
	s.run(t, dir, "go", strings.Fields(line)[1:]...)
	s.run(t, dir, "go", "mod", "tidy")
	s.run(t, dir, "go", "build", "-o", os.DevNull, ".")
	for _, library := range libraries {
		selected := s.run(t, dir, "go", "list", "-m", library)
		if newest := s.run(t, dir, "go", "list", "-m", library+"@latest"); selected != newest {
			t.Errorf("%q selects %s, and the newest is %s", line, strings.TrimSpace(selected), strings.TrimSpace(newest))
		}
	}
}
