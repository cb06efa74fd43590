package server

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// refusals are the server's answers to a request that it did not begin to carry out. A script has no effect either when
// its first write is refused with one of them.
var refusals = map[string]string{
	"BUSY":        "a script keeps the server busy",
	"LOADING":     "the server is still loading its data",
	"READONLY":    "the server is a read-only replica; locks need the primary",
	"OOM":         "the server is out of memory (maxmemory)",
	"MISCONF":     "the server refuses writes since it cannot save its data",
	"NOREPLICAS":  "the server refuses writes since too few replicas are in reach",
	"MASTERDOWN":  "the server is a replica that lost its primary",
	"CLUSTERDOWN": "the cluster is down",
	"TRYAGAIN":    "the slot is being moved",
	"MOVED":       "the slot is on another node",
	"ASK":         "the slot is being moved",
	"CROSSSLOT":   "the keys of this name are on different nodes",
	"NOSCRIPT":    "the server keeps losing its scripts",
	"NOAUTH":      "the server wants a password",
	"WRONGPASS":   "wrong user name or password",
	"NOPERM":      "the server's user lacks a permission that locks need; package redislock documents an ACL",
	"UNBLOCKED":   "the request was cancelled on the server",
	"WRONGTYPE":   "a key of this lock holds something else",
}

// Refused says in words why a server refuses, by the first word of its answer; nil if that is not known.
func Refused(text string) error {
	what, ok := refusals[code(text)]
	if !ok {
		return nil
	}
	return fmt.Errorf("%s (%s): %w", what, code(text), certain(text))
}

// Invalid is an error for what can never be asked.
func Invalid(format string, args ...any) error {
	return fmt.Errorf("redislock: %w: %s", driver.ErrInvalid, fmt.Sprintf(format, args...))
}

// translate puts the error of a request in words. One that matches driver.ErrNotDone had no effect.
func translate(err error) error {
	if err == nil {
		return nil
	}
	if refusal, ok := errors.AsType[wire.Refusal](err); ok {
		text := string(refusal)
		if strings.Contains(text, "user executing the script can't") ||
			strings.Contains(text, "ACL failure in script") {
			// The server does not say which command, and the script may have been stopped halfway.
			return fmt.Errorf("redis: the server's user may not run a command that the scripts need, or touch a key; "+
				"ACL LOG at the server says which, and package redislock documents an ACL (%w): %w", err,
				driver.ErrDenied)
		}
		if strings.Contains(text, "Unknown Redis command called from") {
			return fmt.Errorf("redis: the server lacks a command that the scripts need; "+
				"it must be Redis 6.2 or later, or Valkey: %w", err)
		}
		if what, ok := refusals[code(text)]; ok {
			return fmt.Errorf("redis: %s (%w): %w", what, err, certain(text))
		}
		return fmt.Errorf("redis: %w", err)
	}
	if _, ok := errors.AsType[wire.Unsent](err); ok {
		return fmt.Errorf("redis: the request was not sent: %w: %w", driver.ErrNotDone, err)
	}
	return &lostError{err}
}

// certain says what is sure about a refusal: nothing was done, and for some that asking again is of no use.
func certain(text string) error {
	switch code(text) {
	case "NOAUTH", "WRONGPASS", "NOPERM":
		return driver.ErrDenied
	}
	return driver.ErrNotDone
}

// lostError says that a request was lost with its connection, or its answer.
type lostError struct{ error }

func (e *lostError) Error() string { return "redis: " + e.error.Error() }
func (e *lostError) Unwrap() error { return e.error }

func lost(err error) bool {
	_, ok := errors.AsType[*lostError](err)
	return ok
}

func noScript(err error) bool {
	refusal, ok := errors.AsType[wire.Refusal](err)
	return ok && code(string(refusal)) == "NOSCRIPT"
}

// denied reports whether a command is not there or not allowed.
func denied(err error) bool {
	refusal, ok := errors.AsType[wire.Refusal](err)
	text := strings.ToLower(string(refusal))
	return ok && (strings.HasPrefix(text, "noperm") || strings.Contains(text, "unknown command"))
}

// code returns the first word of an error, also of one that Redis 6 wrapped because it came up inside a script.
func code(text string) string {
	first, _, _ := strings.Cut(text, " ")
	if first != "ERR" {
		return first
	}
	if _, inner, ok := strings.Cut(text, ": -"); ok {
		first, _, _ = strings.Cut(inner, " ")
	}
	return first
}
