package watch

// This file words errors for a page that already names the lock or job, and what the user has done.

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// calls matches how the client's errors name the call that has failed, as in `pawl: steal "stock": `.
var calls = regexp.MustCompile(`(^|: )pawl: ([a-z ]+ "([^"\\]|\\.)*": )?`)

// Cause returns the text of an error of the client without the call and its arguments.
func Cause(err error) string { return calls.ReplaceAllString(err.Error(), "$1") }

var errNoResponse = fmt.Errorf("no response within %s", Short(pollTimeout))

// causeOf returns the error of a read with the text of its Cause. That does not begin with the backend's name, which is
// shown beside it.
func (s *Backend) causeOf(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return errNoResponse
	}
	return causeError{strings.TrimPrefix(Cause(err), s.Name+": "), err}
}

type causeError struct {
	text string
	err  error
}

func (e causeError) Error() string { return e.text }
func (e causeError) Unwrap() error { return e.err }
