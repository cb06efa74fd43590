package install

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// framework is a module of pawl for one framework.
type framework struct {
	module   string   // below root
	requires string   // the module of the framework
	page     string   // has the install line, and the example as the next block of Go
	files    []string // in testdata/examples: the rest of a program, which has a line "// EXAMPLE"
	driver   string   // what the program needs besides the install line, if anything
	output   string
}

const twoOrders = "201 order 1\n201 order 1\n201 order 2\n"

var frameworks = []framework{
	{module: "idempotency/ginidempotency", requires: "github.com/gin-gonic/gin", page: "docs/recipes.md",
		files: []string{"gin.go", "orders.go"}, output: twoOrders},
	{module: "idempotency/echo4idempotency", requires: "github.com/labstack/echo/v4", page: "docs/recipes.md",
		files: []string{"echo4.go", "orders.go"}, output: twoOrders},
	{module: "idempotency/echo5idempotency", requires: "github.com/labstack/echo/v5", page: "docs/recipes.md",
		files: []string{"echo5.go", "orders.go"}, output: twoOrders},
	{module: "fence/gormfence", requires: "gorm.io/gorm", page: "docs/reference/fencing.md",
		files: []string{"gorm.go"}, driver: "gorm.io/driver/sqlite", output: "<nil>\nsold out\n"},
}

// runFrameworkExamples runs each framework's install line and example in a new module.
func (s *user) runFrameworkExamples(t *testing.T, repo *repository) {
	for _, f := range frameworks {
		t.Run(path.Base(f.module), func(t *testing.T) {
			recipe := regexp.MustCompile("(?s)go (get " + root + "/" + f.module + "@\\w+).*?```go\n(.*?)```")
			match := recipe.FindStringSubmatch(repo.read(f.page))
			if match == nil {
				t.Fatalf("%s has no install line that is followed by an example", f.page)
			}
			line, example := match[1], match[2]

			dir := t.TempDir()
			s.run(t, dir, "go", "mod", "init", "example.com/mine")
			s.run(t, dir, "go", strings.Fields(line)...)
			s.wantOnlyFramework(t, dir, f)

			for _, name := range f.files {
				text := strings.Replace(repo.read("test/install/testdata/examples/"+name), "// EXAMPLE\n", example, 1)
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o666); err != nil {
					t.Fatal(err)
				}
			}
			if f.driver != "" {
				s.run(t, dir, "go", "get", f.driver)
			}
			if out := s.run(t, dir, "go", "run", "."); out != f.output {
				t.Errorf("the example prints %q, want %q", out, f.output)
			}
		})
	}
}

// wantOnlyFramework checks that the module in dir requires f's framework and no other, not even indirectly.
func (s *user) wantOnlyFramework(t *testing.T, dir string, f framework) {
	graph := s.run(t, dir, "go", "mod", "graph")
	for _, other := range frameworks {
		if got, want := strings.Contains(graph, " "+other.requires+"@"), other.module == f.module; got != want {
			t.Errorf("%s is in the module graph: %v, want %v", other.requires, got, want)
		}
	}
}
