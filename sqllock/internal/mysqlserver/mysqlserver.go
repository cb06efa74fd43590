// Package mysqlserver tells MySQL from MariaDB, and writes the statements in which they differ.
package mysqlserver

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
)

// Product is MySQL or MariaDB.
type Product uint8

// The products.
const (
	MySQL Product = iota + 1
	MariaDB
)

// Querier is a pool or a connection.
type Querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Detect asks the server what it is. One that is too old is [driver.ErrInvalid].
func Detect(ctx context.Context, q Querier) (Product, error) {
	var version, comment string
	if err := q.QueryRowContext(ctx, "SELECT VERSION(), @@version_comment").Scan(&version, &comment); err != nil {
		return 0, err
	}
	return Parse(version, comment)
}

// Parse is [Detect] for the values of VERSION() and @@version_comment.
func Parse(version, comment string) (Product, error) {
	product, oldest := MySQL, []int{8, 0, 1} // The first versions with SKIP LOCKED.
	if strings.Contains(strings.ToLower(version+comment), "mariadb") {
		product, oldest = MariaDB, []int{10, 6, 0}
	}
	if have := numbers(version); slices.Compare(have, oldest[:len(have)]) < 0 {
		return 0, fmt.Errorf("the server has version %s: upgrade it to MySQL 8.0.1 or MariaDB 10.6, or later: %w",
			version, driver.ErrInvalid)
	}
	return product, nil
}

// numbers returns the up to three numbers with which a version begins.
func numbers(version string) []int {
	have := make([]int, 3)
	// MariaDB puts 5.5.5- before its version for old clients, and some proxies pass that on.
	n, _ := fmt.Sscanf(strings.TrimPrefix(version, "5.5.5-"), "%d.%d.%d", &have[0], &have[1], &have[2])
	return have[:n]
}

// UpdateWaiting returns the beginning of an UPDATE that waits for a locked row, and then changes its latest version. MariaDB
// waits for a second, which is the shortest time that it accepts. MySQL cannot be told so for one statement.
//
// With innodb_snapshot_isolation, the default since MariaDB 11.6.2, the statement would fail if the row has changed meanwhile.
func (p Product) UpdateWaiting(version string) string {
	if p != MariaDB {
		return "UPDATE"
	}
	have := numbers(version)
	within := func(from, to []int) bool { return slices.Compare(have, from) >= 0 && slices.Compare(have, to) < 0 }
	hasVariable := within([]int{10, 6, 18}, []int{10, 7}) || within([]int{10, 11, 8}, []int{11}) ||
		slices.Compare(have, []int{11, 4, 2}) >= 0
	if hasVariable {
		return "SET STATEMENT innodb_lock_wait_timeout = 1, innodb_snapshot_isolation = 0 FOR UPDATE"
	}
	return "SET STATEMENT innodb_lock_wait_timeout = 1 FOR UPDATE"
}

// Write returns the UPDATE or DELETE statement verb+rest such that sql_safe_updates does not refuse its joins. On
// MariaDB the statement also fails with error 1205 instead of waiting for a locked row. MySQL cannot be told so for one
// statement: there, join the rows with [Product.Unlocked].
func (p Product) Write(verb, rest string) string {
	if p == MariaDB {
		return "SET STATEMENT innodb_lock_wait_timeout = 0, sql_safe_updates = 0 FOR " + verb + " " + rest
	}
	return verb + " /*+ SET_VAR(sql_safe_updates = 0) */ " + rest
}

// Unlocked returns a table reference, with the alias l, and a condition that together select the rows of an UPDATE or
// DELETE whose key is in a list. On MySQL they leave out rows that others have locked, provided that the statement does
// not compare the key with a constant itself: the optimizer would read that row first, and wait. All arguments are SQL
// text.
//
// The index is forced because a scan, which the server prefers for small tables, would lock every row. MariaDB does not
// get the derived table because that crashes version 10.11 occasionally.
func (p Product) Unlocked(table, index, key, list string) (reference, condition string) {
	force := " FORCE INDEX (" + index + ")"
	if p == MariaDB {
		return table + " AS l" + force, "l." + key + " IN (" + list + ")"
	}
	// LIMIT keeps the optimizer from merging the derived table into the outer statement.
	return fmt.Sprintf("(SELECT %[1]s AS unlocked FROM %[2]s%[3]s WHERE %[1]s IN (%[4]s) LIMIT 1000000 "+
		"FOR UPDATE SKIP LOCKED) AS u STRAIGHT_JOIN %[2]s AS l%[3]s ON l.%[1]s = u.unlocked", key, table, force,
		list), "TRUE"
}
