package sqlerr

// This file recognizes a URL that can never work because of one of its parameters. The client libraries send every parameter
// that they do not know to the server, as a setting.

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
)

// RejectedSetting returns an error that matches [driver.ErrInvalid] if the first use of db has failed with err because the
// server rejects a setting. Otherwise it returns nil. It is not for later errors, which must not end an election.
//
// If err may be such a rejection, it confirms that with a trivial statement. Another statement can fail with the same codes,
// and PgBouncer also says "invalid server parameter" if a session ends just while it applies the settings.
func RejectedSetting(ctx context.Context, db *sql.DB, err error) error {
	causeIsHidden := errors.Is(err, sqldriver.ErrBadConn) // pgx reports every failure of a ping that way.
	if rejection(err) == nil && !causeIsHidden {
		return nil
	}
	_, err = db.ExecContext(ctx, "SELECT 1")
	confirmed := rejection(err)
	if confirmed == nil || !EveryHost(err, rejectsSetting) {
		return nil
	}
	return fmt.Errorf("%w: the server rejects a setting (%w): remove or correct that parameter of the URL",
		driver.ErrInvalid, confirmed)
}

// rejection returns the database error in err if it is one with which a server rejects a setting, and otherwise nil.
func rejection(err error) error {
	code, found := first(err)
	switch {
	case slices.Contains(postgresRejections, code.SQLState), slices.Contains(mysqlRejections, code.MySQL):
		return found
	case code.SQLState == PgBouncerError && isPgBouncerRejection(found.Error()):
		return found
	}
	return nil
}

// rejectsSetting reports whether a host rejects a setting. One attempt is enough: the others may have used TLS, or another of
// its addresses.
func rejectsSetting(attempts []error) bool {
	return slices.ContainsFunc(attempts, func(attempt error) bool { return rejection(attempt) != nil })
}

// PgBouncerError is the code of nearly all of PgBouncer's own errors, also of those when it is full or has no server.
const PgBouncerError = "08P01"

func isPgBouncerRejection(text string) bool {
	return strings.Contains(text, "unsupported startup parameter") || strings.Contains(text, "invalid server parameter")
}

var postgresRejections = []string{
	"22023", // invalid_parameter_value
	"42601", // syntax_error, in the parameter options
	"42602", // invalid_name
	"42704", // undefined_object
	"55P02", // cant_change_runtime_param
}

var mysqlRejections = []int{
	1054, // ER_BAD_FIELD_ERROR, for a value without quotes
	1064, // ER_PARSE_ERROR
	1115, // ER_UNKNOWN_CHARACTER_SET
	1193, // ER_UNKNOWN_SYSTEM_VARIABLE
	1229, // ER_GLOBAL_VARIABLE
	1231, // ER_WRONG_VALUE_FOR_VAR
	1232, // ER_WRONG_TYPE_FOR_VAR
	1238, // ER_INCORRECT_GLOBAL_LOCAL_VAR
	1253, // ER_COLLATION_CHARSET_MISMATCH
	1273, // ER_UNKNOWN_COLLATION
	1286, // ER_UNKNOWN_STORAGE_ENGINE
	1298, // ER_UNKNOWN_TIME_ZONE
	1621, // ER_VARIABLE_IS_READONLY
	1649, // ER_UNKNOWN_LOCALE
}
