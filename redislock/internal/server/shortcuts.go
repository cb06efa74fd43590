package server

// This file lists the shortcuts, and has the switch by which tests and benchmarks turn them off. Each must save a round
// trip, or a tenth of the processor time against a real server: docs/internals/redis.md has the figures.

// Shortcuts is a set of the optimizations around the plain protocol. Each only saves work: requests have the same
// outcomes without it. BenchmarkShortcuts of package redislock measures them.
type Shortcuts uint8

// The shortcuts.
const (
	Merging        Shortcuts = 1 << iota // shortcuts_merge.go: under load, requests for different mutexes share a script
	SharedRenewals                       // holds/sharedrenewals.go: renewals that are due together share a script
	SharedLoading                        // script.go: after NOSCRIPT, only one request sends the script's text
	InlineCalls                          // call.go: a call runs in its caller's goroutine if it surely returns in time
	Workers                              // call.go: the goroutines of the other calls are reused
	Gathering                            // shortcuts_merge.go: with Merging, requests that are ready together merge at any load
	FastPaths                            // script.go: a mutex that nobody else wants takes a short path through its script
	Voting                               // holds/vote.go: a vote for a quorum also stores the token and reports the uptime

	AllShortcuts = Merging | SharedRenewals | SharedLoading | InlineCalls | Workers | Gathering | FastPaths | Voting
)

// Uses reports whether a shortcut is switched on.
func (s *Server) Uses(shortcut Shortcuts) bool { return s.opts.Without&shortcut == 0 }
