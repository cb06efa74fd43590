package goredis_test

import (
	"os/exec"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/plain"
)

// Programs pass the options of one package to the constructors of the other, and may embed them.
var (
	_ *goredis.Options      = new(redislock.Options)
	_ *goredis.PlainOptions = new(plain.Options)

	_ = []func(redis.UniversalClient, *goredis.Options) *goredis.Driver{goredis.New, goredis.NewRedisson}

	_ = struct{ redislock.Options }{Options: goredis.Options{}}.Prefix
	_ = struct{ *plain.Options }{Options: &goredis.PlainOptions{}}.Prefix
)

// go doc shows no fields for an alias of a named type, so each package declares them. The compiler compares the
// fields, and this test their comments.
func TestGoDocShowsEveryOption(t *testing.T) {
	for _, c := range []struct {
		name     string // in this package
		otherDir string // of the package that calls it Options
		options  reflect.Type
	}{
		{"Options", "..", reflect.TypeFor[goredis.Options]()},
		{"PlainOptions", "../plain", reflect.TypeFor[goredis.PlainOptions]()},
	} {
		here := documentedFields(t, ".", c.name)
		there := documentedFields(t, c.otherDir, "Options")
		if here != there {
			t.Errorf("the fields of %s are\n%s\nbut those in %s are\n%s", c.name, here, c.otherDir, there)
		}
		for _, field := range reflect.VisibleFields(c.options) {
			comment := regexp.MustCompile(`// ` + field.Name + `\b`)
			if !comment.MatchString(here) {
				t.Errorf("go doc does not describe %s.%s", c.name, field.Name)
			}
		}
	}
}

// documentedFields returns the fields that go doc prints for a type of the package in dir, with their comments.
func documentedFields(t *testing.T, dir, name string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "-C", dir, "doc", name).CombinedOutput()
	if err != nil {
		t.Fatalf("go doc %s in %s: %v\n%s", name, dir, err, out)
	}
	_, rest, found := strings.Cut(string(out), "struct {\n")
	if !found {
		t.Fatalf("go doc %s in %s shows no fields:\n%s", name, dir, out)
	}
	fields, _, _ := strings.Cut(rest, "\n}\n")
	return fields
}
