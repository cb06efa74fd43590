package driver

import (
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redlock"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/zklock"
)

// shownMethod matches the declaration of a method, or a row of the list in the comment of an alias.
var shownMethod = regexp.MustCompile(`(?m)^(?:func \(.*?Driver\) | {8})([A-Z]\w*)\(`)

// go doc shows neither the methods of an alias, nor those of an embedded type from another package.
func TestReferencePagesShowEveryMethod(t *testing.T) {
	for symbol, driver := range map[string]reflect.Type{
		"etcdlock.Driver":               reflect.TypeFor[*etcdlock.Driver](),
		"filelock.Driver":               reflect.TypeFor[*filelock.Driver](),
		"kubelock.Driver":               reflect.TypeFor[*kubelock.Driver](),
		"memlock.Driver":                reflect.TypeFor[*memlock.Driver](),
		"redislock.Driver":              reflect.TypeFor[*redislock.Driver](),
		"redislock/goredis.Driver":      reflect.TypeFor[*goredis.Driver](),
		"redislock/goredis.PlainDriver": reflect.TypeFor[*goredis.PlainDriver](),
		"redislock/plain.Driver":        reflect.TypeFor[*plain.Driver](),
		"redlock.Driver":                reflect.TypeFor[*redlock.Driver](),
		"s3lock.Driver":                 reflect.TypeFor[*s3lock.Driver](),
		"sqllock.Driver":                reflect.TypeFor[*sqllock.Driver](),
		"sqllock/tables.Driver":         reflect.TypeFor[*tables.Driver](),
		"zklock.Driver":                 reflect.TypeFor[*zklock.Driver](),
	} {
		page, err := exec.CommandContext(t.Context(), "go", "doc", "github.com/pawl-lock/pawl/"+symbol).CombinedOutput()
		if err != nil {
			t.Fatalf("go doc %s: %v\n%s", symbol, err, page)
		}

		var got, want []string
		for _, match := range shownMethod.FindAllSubmatch(page, -1) {
			got = append(got, string(match[1]))
		}
		slices.Sort(got)
		for method := range driver.Methods() {
			want = append(want, method.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("go doc %s shows the methods\n\t%v, but the type has\n\t%v", symbol, got, want)
		}
	}
}
