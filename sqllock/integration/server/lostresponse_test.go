package server_test

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// delayer is a connector that can withhold one write and report a broken connection instead. The test sends the write
// later, as a network does that has delayed it.
type delayer struct {
	driver sqldriver.Driver
	dsn    string

	mu    sync.Mutex
	armed bool
	text  string
	args  []any
}

func (d *delayer) Driver() sqldriver.Driver { return nil }

func (d *delayer) Connect(context.Context) (sqldriver.Conn, error) {
	conn, err := d.driver.Open(d.dsn)
	if err != nil {
		return nil, err
	}
	return delayingConn{conn.(queryConn), d}, nil
}

func (d *delayer) arm() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.armed = true
}

func (d *delayer) withholds(text string, args []sqldriver.NamedValue) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.armed || !strings.Contains(text, "INSERT") || strings.Contains(text, "_process") {
		return false
	}
	d.armed, d.text, d.args = false, text, nil
	for _, a := range args {
		d.args = append(d.args, a.Value)
	}
	return true
}

type delayingConn struct {
	queryConn
	*delayer
}

func (c delayingConn) QueryContext(ctx context.Context, text string, args []sqldriver.NamedValue) (sqldriver.Rows,
	error) {
	if c.withholds(text, args) {
		return nil, io.ErrUnexpectedEOF
	}
	return c.queryConn.QueryContext(ctx, text, args)
}

func (c delayingConn) ExecContext(ctx context.Context, text string, args []sqldriver.NamedValue) (sqldriver.Result,
	error) {
	if c.withholds(text, args) {
		return nil, io.ErrUnexpectedEOF
	}
	return c.queryConn.ExecContext(ctx, text, args)
}

// An acquisition that reaches the server after Leave has returned acquires nothing, whatever has happened to the row.
func testAcquisitionAfterLeaveGetsNothing(t *testing.T, s product) {
	other, direct := s.open(t), s.DB()
	delay := &delayer{driver: direct.Driver(), dsn: s.DSN}
	db := sql.OpenDB(delay)
	t.Cleanup(func() { db.Close() })
	d := s.on(t, db, nil)

	// late withholds an acquisition, calls meanwhile, delivers it, and reports whether it has acquired the name.
	late := func(name string, meanwhile func(leave func())) bool {
		c, err := enter(within(t, soon), d, name, time.Minute, false)
		if err != nil {
			t.Fatal(err)
		}
		delay.arm()
		if _, err := c.place.Try(within(t, soon), 1); err == nil || driver.Certain(err) {
			t.Fatalf("%s: the outcome is unknown, but Try returns %v", name, err)
		}
		meanwhile(func() {
			if err := c.place.Leave(within(t, soon)); err != nil {
				t.Fatal(err)
			}
		})
		if _, err := direct.Exec(delay.text, delay.args...); err != nil {
			t.Fatal(err)
		}
		err = try(t, other, name)
		if err != nil && !errors.Is(err, driver.ErrHeld) {
			t.Fatal(err)
		}
		return err != nil
	}
	attempt := 0
	eventually(t, "without Leave the delayed statement acquires the name", func() bool {
		attempt++
		return late(fmt.Sprint("control ", attempt), func(func()) {})
	})
	cycle := func(name string) { mustRelease(t, other, mustAcquire(t, other, name, time.Minute)) }
	for name, meanwhile := range map[string]func(name string, leave func()){
		"no row":          func(_ string, leave func()) { leave() },
		"a free row":      func(name string, leave func()) { cycle(name); leave() },
		"used after that": func(name string, leave func()) { leave(); cycle(name) },
		"held with tokens reserved beyond the deadline": func(name string, leave func()) {
			holder, err := enter(within(t, soon), other, name, time.Minute, false)
			if err == nil {
				_, err = holder.place.Try(within(t, soon), 1_000_000_000)
			}
			if err != nil {
				t.Fatal(err)
			}
			leave()
			mustRelease(t, other, holder)
		},
	} {
		if late(name, func(leave func()) { meanwhile(name, leave) }) {
			t.Errorf("VIOLATION: %s: a statement that arrived after Leave has acquired the name", name)
		}
	}
}
