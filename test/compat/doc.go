// Package compat checks the working tree against the released commits: programs written for a release keep working,
// and its processes and stored data work together with today's.
//
//	go test -count=1 ./test/compat                                # everything
//	go test -count=1 ./test/compat -run 'TestProcesses/postgres'  # one backend
//	go test -count=1 ./test/compat -base 6ad6850                  # every check against one release, or "latest"
//
// Kubernetes and S3 need the servers of "make deps-conda".
//
// Always pass -count=1: the tests build the working tree themselves, so the test cache does not see it change.
//
// The releases are listed in releases_test.go. Each is taken from the git history, which must be complete, and is built
// once in the user's cache directory.
//
//   - TestAPI runs apidiff over all modules. testdata/exceptions lists the changes that are accepted, with reasons.
//   - TestOldProgram builds and runs a program of an earlier release with the working tree.
//   - TestCommand covers commands, flags, URL schemes, exit codes, JSON keys, environment variables and HTTP routes.
//   - TestProcesses/BACKEND/LAYOUT runs an old and a new process on one backend, in both directions. For 6ad6850
//     it also reads stored data after the migration step; testdata/exceptions lists what cannot work, with reasons.
//   - TestReservedRow/BACKEND lets old processes use a SQL row that a new one has reserved.
//   - TestMigrate covers pawl migrate, and the warnings before it.
//   - TestGuards/RESOURCE does the same for fence marks and OnceInTx records.
package compat
