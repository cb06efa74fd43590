package sqlerr

import (
	"fmt"
	"reflect"
	"syscall"
	"testing"
)

// bareCode has the form of ErrorCode and ExtendedErrorCode in github.com/ncruces/go-sqlite3.
type bareCode uint16

func (bareCode) Error() string { return "database is locked" }

func TestSQLiteCodeThatIsAnInteger(t *testing.T) {
	err := fmt.Errorf("begin: %w", bareCode(517))
	if got := Of(err); got != (Code{}) {
		t.Errorf("the error of another package has the code %+v", got)
	}
	defer func(was []string) { sqliteDrivers = was }(sqliteDrivers)
	sqliteDrivers = []string{reflect.TypeFor[bareCode]().PkgPath()}
	if got := Of(err); got != (Code{SQLite: 517}) {
		t.Errorf("got %+v, want 517", got)
	}
	if got := Of(syscall.Errno(5)); got != (Code{}) {
		t.Errorf("an errno has the code %+v", got)
	}
}
