package dbconn

import (
	"cmp"
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"io"
	"reflect"
	"time"
)

// cancelGrace is how long a call may outlast its context before its connection is abandoned.
const cancelGrace = 50 * time.Millisecond

// borrowed is a connection of another pool. Each call on it runs in a goroutine, so that the caller can stop waiting.
// database/sql calls one method at a time.
type borrowed struct {
	conn      *sql.Conn
	raw       sqldriver.Conn // of conn, and valid until that is closed
	abandoned bool           // a call has not returned, and conn belongs to its goroutine
}

// run returns when f does, or soon after ctx has ended. After an error the caller must not read what f writes.
func (c *borrowed) run(ctx context.Context, f func() error) error {
	if c.abandoned {
		return sqldriver.ErrBadConn
	}
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(cancelGrace):
	}
	c.abandoned = true
	go c.discardAfter(done) // Nobody waits for it: a call that cannot be interrupted lasts until TCP gives up.
	return ctx.Err()
}

// discardAfter interrupts the call in progress if it can, and then removes the connection from its pool.
func (c *borrowed) discardAfter(done <-chan error) {
	if conn := innermost(c.raw); closeInterrupts(conn) {
		conn.(io.Closer).Close()
	}
	<-done
	if c.conn != nil {
		Discard(c.conn)
	}
}

// closeInterrupts reports whether Close may be called on a connection while it runs a statement. database/sql does not
// require that, so it holds only for libraries whose Close is known to use nothing but the socket and synchronized flags.
func closeInterrupts(conn any) bool {
	t := reflect.TypeOf(conn)
	if t == nil || t.Kind() != reflect.Pointer {
		return false
	}
	library := t.Elem().PkgPath()
	return library == "github.com/lib/pq" || library == "github.com/uptrace/bun/driver/pgdriver"
}

// Close returns the connection to its pool.
func (c *borrowed) Close() error {
	if c.abandoned {
		return nil
	}
	return c.conn.Close()
}

// discard removes the connection from its pool.
func (c *borrowed) discard() {
	if !c.abandoned {
		Discard(c.conn)
	}
}

// Unwrap lets [Pgx] find a connection behind a tracing wrapper.
func (c *borrowed) Unwrap() sqldriver.Conn { return c.raw }

// CheckNamedValue leaves the conversion of arguments to the other pool.
func (*borrowed) CheckNamedValue(*sqldriver.NamedValue) error { return nil }

// The drivers use neither sql.Stmt nor sql.Tx.
func (*borrowed) Prepare(string) (sqldriver.Stmt, error) { return nil, errors.ErrUnsupported }
func (*borrowed) Begin() (sqldriver.Tx, error)           { return nil, errors.ErrUnsupported }

func (c *borrowed) ExecContext(ctx context.Context, query string, args []sqldriver.NamedValue) (sqldriver.Result, error) {
	var result sql.Result
	err := c.run(ctx, func() (err error) {
		result, err = c.conn.ExecContext(ctx, query, values(args)...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return result, nil
}

// QueryContext reads the whole response, because a connection can become silent between two rows.
func (c *borrowed) QueryContext(ctx context.Context, query string, args []sqldriver.NamedValue) (sqldriver.Rows, error) {
	buffer := new(bufferedRows)
	err := c.run(ctx, func() error {
		rows, err := c.conn.QueryContext(ctx, query, values(args)...)
		if err != nil {
			return err
		}
		defer rows.Close()
		buffer.err = buffer.fill(rows)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return buffer, nil
}

func values(args []sqldriver.NamedValue) []any {
	out := make([]any, len(args))
	for i, arg := range args {
		out[i] = arg.Value
	}
	return out
}

// bufferedRows is a response in memory.
type bufferedRows struct {
	columns []string
	rows    [][]any
	err     error // follows the rows
}

func (b *bufferedRows) fill(rows *sql.Rows) (err error) {
	b.columns, err = rows.Columns()
	if err != nil {
		return err
	}
	dest := make([]any, len(b.columns))
	for rows.Next() {
		row := make([]any, len(dest))
		for i := range row {
			dest[i] = &row[i]
		}
		if err := rows.Scan(dest...); err != nil {
			return err
		}
		b.rows = append(b.rows, row)
	}
	return rows.Err()
}

func (b *bufferedRows) Columns() []string { return b.columns }
func (*bufferedRows) Close() error        { return nil }

func (b *bufferedRows) Next(dest []sqldriver.Value) error {
	if len(b.rows) == 0 {
		return cmp.Or(b.err, io.EOF)
	}
	for i, value := range b.rows[0] {
		dest[i] = value
	}
	b.rows = b.rows[1:]
	return nil
}
