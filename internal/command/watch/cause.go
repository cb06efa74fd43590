package watch

// This file words errors for a page that already names the lock or job, and what the user has done.

import (
	"context"
	"errors"
	"fmt"
	"regexp"
)

// calls matches how the client's errors name the call that has failed, as in `pawl: steal "stock": `.
var calls = regexp.MustCompile(`(^|: )pawl: ([a-z ]+ "([^"\\]|\\.)*": )?`)

// Cause returns the text of an error of the client without the call and its arguments.
func Cause(err error) string { return calls.ReplaceAllString(err.Error(), "$1") }

var errNoResponse = fmt.Errorf("no response within %s", Short(pollTimeout))

// causeOf returns the error of a read with the text of its Cause.
func causeOf(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return errNoResponse
	}
	return causeError{err}
}

type causeError struct{ error }

func (e causeError) Error() string { return Cause(e.error) }
func (e causeError) Unwrap() error { return e.error }
