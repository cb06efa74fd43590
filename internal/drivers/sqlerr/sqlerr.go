// Package sqlerr reads the error codes of SQL drivers without importing the drivers.
//
// An error counts as a database's only by its type, never by its text or by a common method such as Code, so that an
// application's own error is not mistaken for one.
package sqlerr

import (
	"errors"
	"reflect"
	"slices"
	"strings"
)

// Code is what a database reported. At most one field is set; the zero value means that the error is not a database's.
type Code struct {
	SQLState string // PostgreSQL, through pgx, lib/pq or bun's pgdriver
	MySQL    int    // the error number of MySQL or MariaDB
	SQLite   int    // the result code, extended if the driver has it
}

// Of returns the code of the first database error in err's tree.
func Of(err error) Code {
	code, _ := first(err)
	return code
}

// first returns the first database error in err's tree and its code, or zero values.
func first(err error) (Code, error) {
	v := reflect.Indirect(reflect.ValueOf(err))
	if !v.IsValid() { // nil, or a nil pointer
		return Code{}, nil
	}
	if c := (Code{sqlState(err), mysqlNumber(v), sqliteCode(err, v)}); c != (Code{}) {
		return c, err
	}
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return first(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, wrapped := range err.Unwrap() {
			if c, found := first(wrapped); found != nil {
				return c, found
			}
		}
	}
	return Code{}, nil
}

func sqlState(err error) (state string) {
	switch e := err.(type) {
	case interface{ SQLState() string }: // pgx and lib/pq
		state = e.SQLState()
	case interface{ Field(byte) string }: // pgdriver, by the field types of the wire protocol
		state = e.Field('C')
	}
	if len(state) != 5 || strings.Trim(state, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return ""
	}
	return state
}

// Routine returns the function of PostgreSQL's source that has raised err, or "". It distinguishes errors that share a
// code, and unlike their messages it is not translated.
func Routine(err error) string { return postgresField(err, 'R', "Routine") }

// Message returns the message of PostgreSQL in err without what the driver adds to it, or "".
func Message(err error) string { return postgresField(err, 'M', "Message") }

// postgresField returns a field of an error response, given its type in the wire protocol and its name in a driver's struct.
func postgresField(err error, fieldType byte, name string) string {
	if e, ok := errors.AsType[interface { // pgdriver
		error
		Field(byte) string
	}](err); ok {
		return e.Field(fieldType)
	}
	e, _ := errors.AsType[interface { // pgx and lib/pq
		error
		SQLState() string
	}](err)
	v := reflect.Indirect(reflect.ValueOf(e))
	if v.Kind() != reflect.Struct {
		return ""
	}
	if f, ok := v.Type().FieldByName(name); ok && len(f.Index) == 1 && f.Type.Kind() == reflect.String {
		return v.Field(f.Index[0]).String()
	}
	return ""
}

// mysqlNumber recognizes the error type of go-sql-driver/mysql and its forks, which has no method for the number.
func mysqlNumber(v reflect.Value) int {
	if v.Kind() != reflect.Struct || v.Type().Name() != "MySQLError" {
		return 0
	}
	if f, ok := v.Type().FieldByName("Number"); ok && len(f.Index) == 1 && f.Type.Kind() == reflect.Uint16 {
		return int(v.Field(f.Index[0]).Uint())
	}
	return 0
}

var sqliteDrivers = []string{
	"modernc.org/sqlite", "github.com/glebarez/go-sqlite", "github.com/mattn/go-sqlite3", "github.com/ncruces/go-sqlite3",
}

func sqliteCode(err error, v reflect.Value) int {
	switch {
	case !slices.Contains(sqliteDrivers, v.Type().PkgPath()):
		return 0
	case v.CanUint(): // ncruces returns the bare code if the error has no message of its own
		return int(v.Uint())
	case v.CanInt(): // mattn's ErrNo
		return int(v.Int())
	case v.Kind() != reflect.Struct:
		return 0
	}
	if e, ok := err.(interface{ Code() int }); ok { // modernc and glebarez
		return e.Code()
	}
	for _, name := range []string{"ExtendedCode", "Code", "code"} { // mattn's two, then ncruces's
		switch f := v.FieldByName(name); {
		case f.CanInt() && f.Int() != 0:
			return int(f.Int())
		case f.CanUint():
			return int(f.Uint())
		}
	}
	return 0
}
