// Package compat checks the two promises of docs/operations/upgrading.md. Programs and processes of the latest release work with the
// working tree, and the data of every stored format opens.
//
//	go test -count=1 ./test/compat                                     # everything
//	go test -count=1 ./test/compat -run 'TestProcesses/postgres'       # one backend
//	go test -count=1 ./test/compat -run 'TestStoredData/././6ad6850'   # the data of one commit
//
// Kubernetes and S3 need the servers of "make deps-conda".
//
// Always pass -count=1: the tests build the working tree themselves, so the test cache does not see it change.
//
// The commits are listed in releases_test.go. Each is taken from the git history, which must be complete, and is built
// once in the user's cache directory.
//
// These tests use the latest release:
//
//   - TestAPI runs apidiff over all modules. testdata/deleted.txt lists the changes that are accepted.
//   - TestCommand covers commands, flags, URL schemes, exit codes, JSON keys, environment variables and HTTP routes.
//   - TestProcesses/BACKEND/LAYOUT runs an old and a new process on one backend, in both directions.
//   - TestGuards/RESOURCE does the same for fence marks and OnceInTx records.
//
// TestJobsWithoutChanges and TestProcessesOnACache run 2392d8fb beside the working tree, which has code for what that
// release writes.
//
// In these, an earlier commit writes and exits, and the working tree reads:
//
//   - TestStoredData/BACKEND/LAYOUT/COMMIT covers all that a lock backend stores.
//   - TestStoredGuards/COMMIT/RESOURCE covers fence marks and OnceInTx records.
//   - TestMigrate and TestMigrateDefault cover pawl migrate, and the doctor's finding before it.
package compat
