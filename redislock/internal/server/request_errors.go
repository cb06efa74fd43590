package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/denial"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file translates the errors of the client library and the refusals of the server. Each translation states the
// outcome of the request, and whether a retry can help.

var (
	errTimeout  = fmt.Errorf("no response in time: %w", context.DeadlineExceeded)
	errMismatch = errors.New("the reply belongs to another request")
)

// transients are the refusals that waiting may cure, by their first word. The server has not begun to apply the
// request. A script has no effect either when its first write is refused with one of them.
var transients = map[string]string{
	"BUSY":        "a script keeps the server busy",
	"LOADING":     "the server is still loading its data",
	"READONLY":    "the server is a read-only replica; locks need the primary",
	"REDIRECT":    "the server is a replica; locks need the primary",
	"OOM":         "the server is out of memory (maxmemory)",
	"MISCONF":     "the server refuses writes since it cannot save its data",
	"NOREPLICAS":  "the server refuses writes since too few replicas are connected",
	"MASTERDOWN":  "the server is a replica that lost its primary",
	"CLUSTERDOWN": "the cluster is down",
	"TRYAGAIN":    "the slot is migrating or unavailable",
	"ASK":         "the slot is migrating",
	"MOVED":       "the slot is on another node",
	"NOSCRIPT":    "the server keeps losing its scripts",
	"UNBLOCKED":   "the request was cancelled on the server",
	"MAXCLIENTS":  "the server has too many connections (maxclients)",
	statusChanged: "the server's settings have just changed",
}

const (
	needsPassword = "the server requires a password"
	needsACL      = "the server's user lacks a privilege that locks need; ACL LOG at the server says which, " +
		"and package redislock documents an ACL"
	needsCluster = "the server is a node of a Redis Cluster; write redis+cluster://host[:port],host[:port], " +
		"or use a cluster client"
	oneSlot = "the server refuses keys of different slots in one script; " +
		"avoid braces in names, or put all locks in one slot with a prefix such as \"{locks}:\""
)

// NeverExpires says why another client's plain key without a TTL is not force-released.
const NeverExpires = "the key never expires, so it may be the application's data; if it is a lock that is stuck, " +
	"delete it with DEL"

// finals are the refusals that waiting cannot cure, by a part of their text in lower case. The first match counts.
var finals = []struct {
	text, why string
	is        error
}{
	{"noauth", needsPassword, driver.ErrDenied},
	{"unauthenticated", needsPassword, driver.ErrDenied},
	{"wrongpass", "wrong user name or password", driver.ErrDenied},
	{"invalid password", "wrong user name or password", driver.ErrDenied},
	{"without any password configured", "the server has no password; remove it from the client", driver.ErrDenied},
	{"no password is set", "the server has no password; remove it from the client", driver.ErrDenied},
	{"protected mode", "the server is in protected mode; give it a password", driver.ErrDenied},
	{"noperm", needsACL, driver.ErrDenied},
	{"user executing the script can't", needsACL, driver.ErrDenied},
	{"acl failure in script", needsACL, driver.ErrDenied},
	{"bad lua script", "the service checks the text of scripts; on Alibaba Cloud (Tair) set its parameter " +
		"script_check_enable to 0", driver.ErrInvalid},
	{"undeclared key", "the server refuses keys that a script derives; on Dragonfly set " +
		"--default_lua_flags=allow-undeclared-keys", driver.ErrInvalid},
	{"crossslot", oneSlot, driver.ErrInvalid},
	{"same slot", oneSlot, driver.ErrInvalid},
	{"unknown redis command", "the server lacks a command that the scripts need; it must be Redis 6.2 or later, " +
		"or Valkey", driver.ErrInvalid},
	{"unknown command", "the server lacks a command that locks need: it is too old or restricted, or it is a Sentinel; " +
		"for that write redis+sentinel://host[:port],host[:port]/primary", driver.ErrInvalid},
	{"db index is out of range", "the server has no such database", driver.ErrInvalid},
	{"wrongtype", "a key of this lock holds something else", driver.ErrInvalid},
	{"pawldata", NeverExpires, driver.ErrInvalid},
	{"pawlkey", "a hook of the client chooses keys by the context, which renewals lack, so a lock could have two holders; " +
		"use a client without that hook, and a pawl client with its own Options.Prefix for each tenant", driver.ErrInvalid},
	{"pawl: ", "the lock cannot be granted", driver.ErrInvalid},
	{"syntax error", "the server does not understand a command", driver.ErrInvalid},
	{"wrong number of arguments", "the server does not understand a command", driver.ErrInvalid},
	{"not allowed", "the server does not allow a command", driver.ErrInvalid},
	{"not support", "the server does not support a command", driver.ErrInvalid},
	{"unsupported", "the server does not support a command", driver.ErrInvalid},
	{"not enabled", "the server does not support a command", driver.ErrInvalid},
	{"disabled", "the server does not support a command", driver.ErrInvalid},
}

// Invalid returns an error for a request that can never work.
func Invalid(format string, args ...any) error {
	return fmt.Errorf("redislock: %w: %s", driver.ErrInvalid, fmt.Sprintf(format, args...))
}

// Explain returns err with its cause and its class, such as driver.ErrDenied, or nil if it has no known class.
func Explain(err error) error {
	if refusal, ok := errors.AsType[wire.Refusal](err); ok {
		if why, ok := transients[code(string(refusal))]; ok {
			return outcome.NotApplied(fmt.Errorf("%s (%w)", why, err))
		}
		text, _, _ := strings.Cut(string(refusal), ", with args beginning with") // which would quote the script
		for _, f := range finals {
			if strings.Contains(strings.ToLower(text), f.text) {
				return fmt.Errorf("%s (%w): %w", f.why, wire.Refusal(text), f.is)
			}
		}
	}

	_, plaintext := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case denial.IsCertificate(err):
		return fmt.Errorf("a TLS certificate was refused (%w): %w", err, driver.ErrDenied)
	case plaintext:
		return fmt.Errorf("the server does not speak TLS on this port (%w): %w", err, driver.ErrInvalid)
	case isFinal(err):
		return err
	}
	return nil
}

// translate states the outcome of an attempt that failed with err, the error of a wire.Result:
//
//	the library did not send it                       not applied
//	the server refused it with one of transients      not applied
//	the server refused it with one of finals          driver.ErrDenied or driver.ErrInvalid, without a mark
//	the server refused it with anything else          unknown: a proxy may have failed after it forwarded the request
//	there is no response                              unknown, and lost
//
// A refusal from finals has no mark because it can stop a script after its first write. Package holds cleans up then.
func (s *Server) translate(err error) error {
	if err == nil || isLost(err) {
		return err
	}

	refusal, refused := errors.AsType[wire.Refusal](err)
	if !s.Cluster {
		switch code(string(refusal)) {
		case "MOVED":
			return fmt.Errorf("redis: %s (%w): %w", needsCluster, err, driver.ErrInvalid)
		case "CLUSTERDOWN":
			return outcome.NotApplied(fmt.Errorf("redis: the cluster is down (%w), or %s", err, needsCluster))
		}
	}

	_, unsent := errors.AsType[wire.Unsent](err)
	explained := Explain(err)
	switch {
	case unsent && explained != nil:
		return outcome.NotApplied(fmt.Errorf("redis: %w", explained))
	case unsent:
		return notSent(err)
	case explained != nil:
		return fmt.Errorf("redis: %w", explained)
	case refused:
		return outcome.Unknown(fmt.Errorf("redis: %w", err))
	}
	return lost(err)
}

// afterLoss returns the error of a request whose last attempt failed with last, after an earlier one was lost. The
// earlier one may have been applied, so the outcome is unknown even if the last one was not applied.
//
// The exception is a permanent refusal. It must reach the user, and an unknown outcome would be retried for ever. The
// error then matches that class and nothing else, and Response.Resent tells the caller to clean up.
func afterLoss(earlier, last error) error {
	if class := PermanentClass(last); class != nil {
		return fmt.Errorf("%v (%w, after: %v)", last, class, earlier)
	}
	if outcome.Of(last) == outcome.IsUnknown {
		return last
	}
	return outcome.Unknown(fmt.Errorf("%w, and when it was sent again: %w", earlier, last))
}

// notSent returns the error of a request that never left this process.
func notSent(cause error) error {
	return outcome.NotApplied(fmt.Errorf("redis: the request was not sent: %w", cause))
}

// lost returns the error of an attempt that was sent, or may have been, and has no response.
func lost(cause error) error { return outcome.Unknown(&lostError{cause}) }

// lostError tells a missing response from other unknown outcomes. Only after it is a request sent again.
type lostError struct{ error }

func (e *lostError) Error() string { return "redis: " + e.error.Error() }
func (e *lostError) Unwrap() error { return e.error }

func isLost(err error) bool {
	_, ok := errors.AsType[*lostError](err)
	return ok
}

// PermanentClass returns driver.ErrDenied or driver.ErrInvalid if err matches it, and otherwise nil.
func PermanentClass(err error) error {
	switch {
	case errors.Is(err, driver.ErrDenied):
		return driver.ErrDenied
	case errors.Is(err, driver.ErrInvalid):
		return driver.ErrInvalid
	}
	return nil
}

// isFinal reports whether no retry can fix err.
func isFinal(err error) bool { return PermanentClass(err) != nil }

func isTimeout(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return (ok && timeout.Timeout()) || errors.Is(err, context.DeadlineExceeded)
}

// misrouted reports whether a cluster's refusal says that another node has the slot, or soon will.
func misrouted(code string) bool {
	return code == "MOVED" || code == "ASK" || code == "TRYAGAIN" || code == "READONLY"
}

// forbidden reports whether a command is missing or not allowed.
func forbidden(err error) bool {
	refusal, ok := errors.AsType[wire.Refusal](err)
	return ok && isFinal(Explain(refusal))
}

// badCredentials reports whether the server has refused a connection as a whole, and not for lack of a privilege.
func badCredentials(err error) bool {
	refusal, _ := errors.AsType[wire.Refusal](err)
	explained := Explain(refusal)
	return errors.Is(explained, driver.ErrDenied) && !strings.HasPrefix(explained.Error(), needsACL)
}

// code returns the first word of a refusal, also of one that the server wrapped because it came up inside a script.
func code(text string) string {
	if _, inner, wrapped := strings.Cut(text, ": -"); wrapped && strings.Contains(text, "user_script") {
		text = inner
	}
	text = strings.TrimPrefix(text, "ERR ")
	switch {
	case strings.Contains(text, "non local key"), strings.Contains(text, "during rehashing of the slot"),
		strings.Contains(text, "while the cluster is down"):
		return "TRYAGAIN"
	case strings.HasPrefix(text, "max number of clients"):
		return "MAXCLIENTS"
	}
	first, _, _ := strings.Cut(text, " ")
	return first
}
