package shedlock_test

import (
	"fmt"

	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/shedlock"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// The layout tables.ShedLock describes the same table as the options of this package.
func Example() {
	before, _ := shedlock.Schema(sqllock.PostgreSQL, &shedlock.Options{Table: "locks"})
	after, _ := tables.Schema(sqllock.PostgreSQL, tables.ShedLock{Table: "locks"})
	fmt.Println(before == after)
	// Output: true
}
