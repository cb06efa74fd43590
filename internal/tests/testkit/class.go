package testkit

import (
	"errors"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
)

// WantClass fails the test unless err contains each of words, and matches class but no other of ErrDenied, ErrInvalid and
// ErrUnavailable. what names the call.
func WantClass(t testing.TB, what string, err, class error, words ...string) {
	t.Helper()
	for _, c := range []error{driver.ErrDenied, driver.ErrInvalid, driver.ErrUnavailable} {
		if errors.Is(err, c) != (c == class) {
			t.Errorf("%s: got %v, want only the class %q", what, err, class)
			return
		}
	}

	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("%s: the error does not say %q: %v", what, word, err)
		}
	}
}
