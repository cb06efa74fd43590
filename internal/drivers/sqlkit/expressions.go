package sqlkit

// This file has literals, conditions and the settings of a transaction, as parts of statements.

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// Literal returns a text as a literal of PostgreSQL or MySQL, whose meaning depends on no setting of the session.
func Literal(d sqltx.Dialect, text string) string {
	if d == sqltx.MySQL {
		return fmt.Sprintf("CONVERT(X'%x' USING utf8mb4)", text)
	}
	return "E'" + postgresEscaper.Replace(text) + "'"
}

var postgresEscaper = strings.NewReplacer(`\`, `\\`, `'`, `''`)

// MySQLTableExists returns the condition that this user sees a table. An empty schema is the current database.
func MySQLTableExists(schema, name string) string {
	database := "DATABASE()"
	if schema != "" {
		database = Literal(sqltx.MySQL, schema)
	}
	return "EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema = " + database +
		" AND table_name = " + Literal(sqltx.MySQL, name) + ")"
}

// PostgresDurable is a condition that always holds. It makes the commit of its transaction wait for the disk, by raising
// synchronous_commit from off to local. The value on would also begin to wait for a standby.
const PostgresDurable = "CASE current_setting('synchronous_commit') WHEN 'off' " +
	"THEN set_config('synchronous_commit', 'local', true) <> '' ELSE TRUE END"

const idleTimeout = "'idle_in_transaction_session_timeout'"

// PostgresLimitIdle returns an expression that limits how long its transaction may be idle, unless the session has a shorter
// timeout. The default is a minute.
func PostgresLimitIdle(idle time.Duration) string {
	return setIdle(idle, fmt.Sprintf("BETWEEN '1ms' AND '%dms'", idleMillis(idle)))
}

// PostgresDefaultIdle is [PostgresLimitIdle] for a transaction that is the caller's, in which any timeout stays.
func PostgresDefaultIdle(idle time.Duration) string { return setIdle(idle, "> '0'") }

// setIdle returns an expression that sets the timeout, unless its current value meets a condition.
func setIdle(idle time.Duration, stays string) string {
	return fmt.Sprintf("set_config(%[1]s, CASE WHEN current_setting(%[1]s)::interval %[2]s THEN current_setting(%[1]s) ELSE '%[3]d' END, true)",
		idleTimeout, stays, idleMillis(idle))
}

func idleMillis(idle time.Duration) int64 {
	if idle <= 0 {
		idle = time.Minute
	}
	return min(max(idle.Milliseconds(), 1), math.MaxInt32)
}
