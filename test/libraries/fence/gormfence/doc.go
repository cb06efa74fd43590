// Package gormfence tests package fence/gormfence on PostgreSQL, MariaDB and SQLite. The tests are in this module so that
// the published one requires no driver.
package gormfence
