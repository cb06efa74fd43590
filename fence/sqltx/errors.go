package sqltx

import (
	"errors"
	"strings"
)

// Conflict reports whether err says that the database has undone the transaction because of another one, so that it
// would succeed if it ran again. The drivers of MySQL and mattn's of SQLite tell it by nothing but their text, unless
// imported.
func Conflict(err error) bool {
	switch state := sqlState(err); {
	case err == nil:
		return false
	case state != "":
		return state == "40001" || state == "40P01"
	}
	if code, ok := sqliteCode(err); ok {
		return code&0xff == 5 // SQLITE_BUSY
	}
	switch mysqlNumber(err) {
	case "1213", "1205", "1020": // deadlock, lock wait timeout, changed since the snapshot
		return true
	}
	return strings.Contains(err.Error(), "database is locked")
}

// Answered reports whether err is what the database has answered, as opposed to a connection that broke, or could not
// be made.
func Answered(err error) bool {
	if err == nil {
		return false
	}
	if s := sqlState(err); s != "" {
		return s[:2] != "08" && s[:2] != "57" // those are about the connection and the server
	}
	if _, ok := sqliteCode(err); ok {
		return true
	}
	if number := mysqlNumber(err); number != "" {
		return number != "1053" && number != "1317" && number != "1927" // shutting down, interrupted, killed
	}
	return strings.Contains(err.Error(), "no such table")
}

// mysqlNumber returns the number in "Error 1213 (40001): Deadlock found"; "": there is none.
func mysqlNumber(err error) string {
	_, rest, _ := strings.Cut(err.Error(), "Error 1")
	if number := rest[:min(3, len(rest))]; len(number) == 3 && strings.Trim(number, "0123456789") == "" {
		return "1" + number
	}
	return ""
}

// sqlState returns the SQLSTATE with which a PostgreSQL has answered; "": it has not.
func sqlState(err error) string {
	if s, ok := errors.AsType[interface {
		error
		SQLState() string
	}](err); ok {
		return s.SQLState()
	}
	return ""
}

func sqliteCode(err error) (int, bool) {
	s, ok := errors.AsType[interface {
		error
		Code() int
	}](err)
	if !ok {
		return 0, false
	}
	return s.Code(), true
}
