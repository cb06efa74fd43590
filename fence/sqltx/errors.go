package sqltx

import (
	"errors"
	"slices"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// CommitError is the error of a commit that was sent. Its outcome is unknown unless [Answered] reports true for it.
type CommitError struct{ Err error }

func (e *CommitError) Error() string { return "commit: " + e.Err.Error() }
func (e *CommitError) Unwrap() error { return e.Err }

// ErrEnded reports that a transaction ended before its work did. Part of the work may have been committed.
var ErrEnded = errors.New("the transaction ended before its function returned: the function must not commit or " +
	"roll back, change a table's definition on MySQL, or continue after a deadlock")

// Conflict reports whether err is a database's response that the transaction collided with another one, so that a retry
// can succeed: a deadlock, a serialization failure, a lock wait timeout or a failed certification on MySQL, or SQLITE_BUSY.
//
// It knows the error types of pgx, lib/pq, bun's pgdriver, go-sql-driver/mysql and the common SQLite drivers, also
// when they are wrapped. It does not read an error's text.
func Conflict(err error) bool {
	c := sqlerr.Of(err)
	const deadlock, lockWaitTimeout, changedSinceRead, notCertified, sqliteBusy = 1213, 1205, 1020, 3101, 5
	return c.SQLState == "40001" || c.SQLState == "40P01" ||
		c.MySQL == deadlock || c.MySQL == lockWaitTimeout || c.MySQL == changedSinceRead || c.MySQL == notCertified ||
		c.SQLite&0xff == sqliteBusy
}

// Answered reports whether err is a database's definite rejection of a statement, so that the statement was not
// applied. It is false where the outcome is unknown: a broken connection, a timeout, a server or proxy that failed.
func Answered(err error) bool {
	switch c := sqlerr.Of(err); {
	case c.SQLState != "":
		return c.SQLState != "40003" && !slices.Contains(unknownClasses, c.SQLState[:2]) // statement_completion_unknown
	case c.MySQL != 0:
		fromProxy := c.MySQL >= 2000 && c.MySQL < 3000 || c.MySQL >= 9000 // a client's numbers; ProxySQL's and TiDB's
		return !fromProxy && !slices.Contains(unknownNumbers, c.MySQL)
	case c.SQLite != 0:
		const sqliteIOErr = 10
		return c.SQLite&0xff != sqliteIOErr
	}
	commit, ok := errors.AsType[*CommitError](err)
	return ok && slices.Contains(rolledBack, commit.Err.Error())
}

var (
	// SQLSTATE classes: connection exception, insufficient resources, operator intervention, system and internal error.
	unknownClasses = []string{"08", "53", "57", "58", "XX"}

	unknownNumbers = []int{
		1053, 1317, 1927, // shutdown, interrupted, connection killed
		1152, 1158, 1159, 1160, 1161, // aborted connection, network errors
		1105, 1180, 1598, // unknown error, error during commit, binary log failure
		1969, 3024, // statement timeout of MariaDB and of MySQL
		3100, // a replication hook has failed, perhaps after it sent the transaction to the group
	}

	// What pgx and lib/pq return for the commit of a transaction that had already failed. These errors have no code.
	rolledBack = []string{
		"commit unexpectedly resulted in rollback", "pq: could not complete operation in a failed transaction",
	}
)
