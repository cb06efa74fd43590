package sqlerr

// This file divides the error of a connection among the hosts of its URL.

import (
	"errors"
	"regexp"
)

// attemptedHost matches the port and the host with which pgx begins the error of an attempt to connect, as in
// "[::1]:5432 (localhost): dial error". pgx exports neither.
var attemptedHost = regexp.MustCompile(`\d+ \([^)]*\): `)

// EveryHost reports whether refuses is true of each host that pgx has tried. Only then is a refusal final. Otherwise the
// primary may be down, while a standby that lags lacks a role.
//
// refuses gets the errors of one host's attempts in their order: one for each address, with and without TLS. An error that
// lists no hosts counts as the only attempt at the only host.
func EveryHost(err error, refuses func(attempts []error) bool) bool {
	byHost := make(map[string][]error) // The key is empty for names that could not be resolved.
	var joined interface{ Unwrap() []error }
	if errors.As(err, &joined) {
		for _, attempt := range joined.Unwrap() {
			host := attemptedHost.FindString(attempt.Error())
			byHost[host] = append(byHost[host], attempt)
		}
	}
	if len(byHost) == 0 || len(byHost) == 1 && byHost[""] != nil {
		return refuses([]error{err})
	}

	for _, attempts := range byHost {
		if !refuses(attempts) {
			return false
		}
	}
	return true
}
