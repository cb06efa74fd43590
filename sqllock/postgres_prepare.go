package sqllock

import (
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// This file decides whether pgx prepares a statement. Preparing saves the server the planning, but costs a round trip
// for each statement on each connection.
//
// A client cannot ask a pooler whether it tracks prepared statements, so a busy connection tries them. If the pooler
// does not, a statement soon reaches a session that lacks it or has it already, and fails before it has any effect. The
// session cannot run another statement instead, because pgx names each by the SHA-256 of its text.

const (
	// maxPreparedRoundTrip is the round trip up to which a direct connection prepares statements, from its first one on.
	maxPreparedRoundTrip = 5 * time.Millisecond

	// unpreparedStatements is how many statements a connection to a pooler runs before it prepares any. By then the
	// extra round trips are a small share at any latency. A limit would also hit a busy server, which needs the saving
	// most, since the measured round trip includes the server's work.
	unpreparedStatements = 100

	serializationFailure = "40001"
)

// choosePrepared reports whether pgx may prepare the next statement. If that goes through a pooler, it sets c.trial.
func (c *conn) choosePrepared() bool {
	if c.driver.unprepared.Load() {
		return false
	}
	if !c.driver.pooler.Load() {
		return c.driver.clock.RoundTrip() <= maxPreparedRoundTrip
	}
	history := dbconn.HistoryOf(c.sql)
	if history == nil || history.Unprepared.Load() {
		return false
	}
	statements := history.Statements.Add(1)
	if statements <= unpreparedStatements {
		return false
	}
	c.trial = history
	return true
}

// endTrial learns from the result of a statement that was prepared behind a pooler, and reports whether to repeat it.
// For any other statement it returns false.
func (c *conn) endTrial(err error) (repeat bool) {
	history := c.trial
	c.trial = nil
	if history == nil || err == nil {
		return false
	}
	// If the server has refused to parse the statement, PgBouncer keeps its name, and disconnects a client that prepares
	// it again. A serialization failure comes after the parsing, and is routine above READ COMMITTED.
	if sqlerr.Of(err).SQLState != serializationFailure {
		history.Unprepared.Store(true)
	}
	return fault.Pooler(err)
}
