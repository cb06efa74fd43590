#!/bin/sh
# What make check runs. Installations and tests with servers spend much of their time waiting, so the stages that only
# compute run beside them. The counts need a quiet machine.
set -eu
cd "$(dirname "$0")/.."
mkdir -p .cache
began=$(date +%s)
priority=

# Runs each target in turn, and prints how long it took.
stages() {
	for target; do
		start=$(date +%s)
		$priority make --no-print-directory "$target" || return
		echo "check: $target passed in $(($(date +%s) - start)) s"
	done
}

# together 'TARGET...' 'TARGET...' [NICENESS] runs the second list beside the first, by default at the lowest priority.
# shellcheck disable=SC2086 # lists
together() {
	(priority="nice -n ${3:-19}" && stages $2) >.cache/check.log 2>&1 &
	status=0
	stages $1 || status=$?
	wait $! || status=$?
	cat .cache/check.log
	return $status
}

export GOGC=400 # the compiler and the linters are short of processors, not of memory
# Each of these saves a tenth to a quarter of the compiler's processor time: no DWARF, which only a debugger needs, one
# thread for each package, and a first garbage collection at 256 MB.
gcflags='-dwarf=false -c=1 -d=gcstart=256'
GOFLAGS="$(go env GOFLAGS) '-gcflags=all=$gcflags'"
# The largest client libraries are compiled in several versions and modes. Without inlining that takes a third less.
for libraries in github.com/redis github.com/aws k8s.io; do
	GOFLAGS="$GOFLAGS '-gcflags=$libraries/...=$gcflags -l'"
done
export GOFLAGS
export TESTFLAGS="${TESTFLAGS:--p 3}" # one package fewer than make test alone: other stages run beside it
together 'fmt deps deps-conda tidy test-tools' vet-workspace
together 'test compat race-short test-conda test-orm torture-short' \
	'race-build vet-others pawlvet test-install test-sim staticcheck'
together test-oldest fuzz 5 # At the lowest priority, the fuzzer could take a slow input for a deadlock.
unset GOGC
stages bench-counts
echo "check: all passed in $(($(date +%s) - began)) s"
