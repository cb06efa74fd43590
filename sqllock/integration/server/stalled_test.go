package server_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/stalled"
)

// A renewal ends the session that has stalled on its row. Sessions of other programs, and those that are merely slow
// or between two requests, stay.
func testOnlyStalledSessionsOfPawlAreEnded(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return // Other servers run nothing before a request is complete.
	}
	d := s.open(t)
	const lockRow = "SELECT FROM stalled WHERE k = 'x' FOR SHARE"
	const write = "SELECT txid_current()"
	withoutSync := func(statement string) []pgproto3.FrontendMessage {
		return []pgproto3.FrontendMessage{&pgproto3.Parse{Query: statement}, &pgproto3.Bind{}, &pgproto3.Execute{}}
	}
	inTransaction := func(pid uint32) bool {
		return s.count(t, fmt.Sprint("SELECT COUNT(backend_xid) FROM pg_stat_activity WHERE pid = ", pid)) == 1
	}
	session := func(messages ...pgproto3.FrontendMessage) (pid uint32) {
		c, err := pgconn.Connect(t.Context(), s.DSN)
		check(t, err)
		t.Cleanup(func() {
			s.exec(t, fmt.Sprintf("SELECT pg_terminate_backend(%d)", c.PID()))
			c.Close(context.Background())
		})
		for _, m := range messages {
			c.Frontend().Send(m)
		}
		check(t, c.Frontend().Flush())
		eventually(t, "the statement runs", func() bool { return inTransaction(c.PID()) })
		return c.PID()
	}

	held := mustAcquire(t, d, "x", time.Minute)
	others := map[string]uint32{
		"of another program":   session(withoutSync(write)...),
		"that is slow":         session(&pgproto3.Query{String: stalled.Mark + write + ", pg_sleep(60)"}),
		"between two requests": session(&pgproto3.Query{String: stalled.Mark + "BEGIN; " + write}),
	}
	session(withoutSync(stalled.Mark + lockRow)...)
	check(t, d.Renew(t.Context(), []driver.Hold{held.Hold})[0])
	for what, pid := range others {
		if !inTransaction(pid) {
			t.Errorf("a session %s was ended", what)
		}
	}

	// A job that exits after one short attempt does so too, also if its insert waits.
	pid := session(withoutSync(stalled.Mark + "INSERT INTO stalled VALUES ('new', 'new', 1, 1, 0, 0, 0, 0, '{}')")...)
	eventually(t, "a short-lived client ends the session", func() bool {
		job := s.open(t)
		defer job.Close()
		time.AfterFunc(time.Second, func() { job.Close() })
		return try(t, job, "new") == nil || !inTransaction(pid)
	})
}
