package sqltx_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// The errors of the real drivers are tested in test/libraries/fence/orm and test/fence, since this module has no drivers.

type withState string

func (e withState) Error() string    { return "state " + string(e) }
func (e withState) SQLState() string { return string(e) }

type withCode int

func (e withCode) Error() string { return "no such customer" }
func (e withCode) Code() int     { return int(e) }

type withNumber struct{ Number uint16 }

func (e *withNumber) Error() string { return fmt.Sprint("Error ", e.Number) }

type MySQLError struct{ Number uint16 }

func (e *MySQLError) Error() string { return fmt.Sprint("Error ", e.Number) }

func TestClassification(t *testing.T) {
	for _, c := range []struct {
		err                error
		conflict, answered bool
	}{
		{withState("40001"), true, true},
		{fmt.Errorf("sell: %w", withState("40P01")), true, true},
		{errors.Join(withState(""), withCode(1), withState("40001")), true, true},
		{withState("23505"), false, true},
		{&MySQLError{1213}, true, true},
		{&MySQLError{3819}, false, true},

		// Unknown outcomes.
		{io.EOF, false, false},
		{&sqltx.CommitError{Err: io.EOF}, false, false},
		{withState("08006"), false, false},
		{withState("40003"), false, false},
		{withState("57P01"), false, false},
		{&MySQLError{1180}, false, false},
		{&MySQLError{3100}, false, false},
		{&MySQLError{2013}, false, false},

		// An application's errors.
		{nil, false, false},
		{withCode(5), false, false},
		{withCode(517), false, false},
		{withState("x"), false, false},
		{&withNumber{1213}, false, false},
		{(*MySQLError)(nil), false, false},
		{errors.New("payment: Error 1205: card declined"), false, false},
		{errors.New("the customer database is locked for maintenance"), false, false},
	} {
		if conflict, answered := sqltx.Conflict(c.err), sqltx.Answered(c.err); conflict != c.conflict || answered != c.answered {
			t.Errorf("%#v: Conflict %v, Answered %v, want %v, %v", c.err, conflict, answered, c.conflict, c.answered)
		}
	}
}
