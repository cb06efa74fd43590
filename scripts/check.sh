#!/bin/sh
# What make check runs. Installations and tests with servers spend much of their time waiting, so the stages that only
# compute run beside them.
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

# beside PRIORITY 'TARGET...' COMMAND... runs the targets beside the command. PRIORITY is a command such as nice.
# shellcheck disable=SC2086 # a list
beside() (
	log=.cache/check-${2%% *}.log
	(priority=$1 && stages $2) >"$log" 2>&1 &
	shift 2
	status=0
	"$@" || status=$?
	wait $! || status=$?
	cat "$log"
	exit $status
)

# The stages that depend on real time. At the lowest priority, the fuzzer could take a slow input for a deadlock.
timed() {
	stages test compat race-short test-conda test-orm torture-short || return
	beside 'nice -n 5' fuzz stages test-oldest || return
	(unset GOGC && stages bench-counts)
}

# Under SCHED_IDLE a process gives way to any other at once, so it can even run beside the round trips of bench-counts.
lowest='chrt --idle 0'
$lowest true 2>/dev/null || lowest='nice -n 19'

export GOGC=400 # the compiler and the linters are short of processors, not of memory
# Each of these saves a tenth to a quarter of the compiler's processor time: no DWARF, which only a debugger needs, one
# thread for each package, and a first garbage collection at 256 MB.
gcflags='-dwarf=false -c=1 -d=gcstart=256'
GOFLAGS="$(go env GOFLAGS) '-gcflags=all=$gcflags'"
# The largest client libraries are compiled in several versions and modes. Without inlining that takes a third less.
for libraries in github.com/redis github.com/aws github.com/jackc k8s.io go.etcd.io go.opentelemetry.io \
	google.golang.org; do
	GOFLAGS="$GOFLAGS '-gcflags=$libraries/...=$gcflags -l'"
done
export GOFLAGS
export TESTFLAGS="${TESTFLAGS:--p 3}" # one package fewer than make test alone: other stages run beside it
beside "$lowest" vet-workspace stages fmt deps deps-conda tidy test-tools
beside "$lowest" 'race-build vet-others pawlvet test-install test-sim staticcheck' timed
echo "check: all passed in $(($(date +%s) - began)) s"
