#!/bin/sh
# What make check runs. Most tests with servers spend much of their time waiting, so the stages that only compute run
# beside them at the lowest priority. make test keeps the processors busy by itself, and the counts need a quiet machine.
set -eu
cd "$(dirname "$0")/.."

# Runs each target in turn, and prints how long it took.
stages() {
	for target; do
		start=$(date +%s)
		$priority make --no-print-directory "$target" || return
		echo "check: $target passed in $(($(date +%s) - start)) s"
	done
}

priority=
stages fmt vet pawlvet tidy test-tools test

mkdir -p .cache
(priority='nice -n 19' && stages staticcheck test-sim test-install) >.cache/check.log 2>&1 &
status=0
stages race-short compat test-conda test-orm test-oldest torture-short || status=$?
wait $! || status=$?
cat .cache/check.log
[ $status = 0 ] || exit $status

stages bench-counts fuzz
