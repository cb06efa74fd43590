// Package run has the subcommands that hold a lock: pawl run, and pawl acquire with pawl release.
//
//   - request*.go are what run and acquire share: the flags that select the lock, the connection and the wait.
//   - run.go has the other flags of pawl run. run_invocation.go follows one call from the connection to the exit code,
//     and run_supervise.go watches its command. The other run_*.go have one aspect each, such as --schedule.
//   - acquire.go prints a ticket (ticket.go), and release.go reads it.
//
// A flag of pawl run is a field of runOptions, which runOptions.addFlags defines and runOptions.check checks. If pawl
// acquire has it too, it belongs to request instead.
//
// The packages below this one know no flags: process starts and stops the command, with the processes launcher and
// watchdog, reentry lets a nested run join a lock, and outer tells which runs are around a process.
// docs/internals/run.md describes the behaviour in detail.
package run
