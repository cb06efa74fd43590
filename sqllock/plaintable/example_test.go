package plaintable_test

import (
	"fmt"

	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/plaintable"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// The layout tables.Plain describes the same table as the options of this package.
func Example() {
	before, _ := plaintable.Schema(sqllock.PostgreSQL, &plaintable.Options{Table: "locks"})
	after, _ := tables.Schema(sqllock.PostgreSQL, tables.Plain{Table: "locks"})
	fmt.Println(before == after)
	// Output: true
}
