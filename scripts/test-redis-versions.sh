#!/bin/sh
# Runs the tests whose outcome depends on the server's version on Redis 6.2, 7.2.4 and 8, and on Valkey, which
# scripts/conda.sh installs in $PAWL_SERVERS. make test covers the Redis of the distribution. Arguments name some of the
# servers.
set -eu
top=$(cd "$(dirname "$0")/.." && pwd)
servers=${PAWL_SERVERS:-$HOME/.cache/pawl/servers}
[ $# -gt 0 ] || set -- redis-6.2 redis-7.2 redis-8 valkey

# The scripts, and the wording of errors.
tests='Conformance|ConformanceRedisson|Denied.*|DocumentedACL|FullServerRenews.*|FlushedScripts.*|BusyServer.*'
tests="$tests|ForeignKeysSurvive|UnknownEntriesAreNotFree|DescriptionBelongsToItsLock|RenewalsAreBatched|Open"
tests="$tests|TransientRefusals|Exclusion(At|With|Behind).*|PermanentErrorsEndLockAtOnce|ServiceWithoutAdminCommands"
tests="$tests|LocksFollowAnAddress.*|Stale.*|RefusedWaitLeavesNoHold|ResentReleaseReportsNoLoss"
tests="$tests|RequestWithoutAWriteWaitsForReplicas|ExamineMinReplicas"
# Redis 6.2 has no setting for the port of the cluster bus, which the test clusters need.
cluster='SlotsBehindOneAddress|HoldsSurviveMigrationAndPlannedFailover'

cd "$top/redislock"
for name; do
	REDIS_SERVER=$servers/$name/bin/redis-server
	[ "$name" != valkey ] || REDIS_SERVER=$servers/$name/bin/valkey-server
	export REDIS_SERVER
	"$REDIS_SERVER" --version
	run="$tests|$cluster" skip='^$' packages='. ./goredis'
	# Redis 6.2.6 does not apply min-replicas-to-write to scripts, so it never refuses a lock with NOREPLICAS.
	[ "$name" != redis-6.2 ] || run=$tests skip='TestTransientRefusals/NOREPLICAS|TestStalePrimaryWithoutReplicas'
	# Redis 7.2.4 is there for how it formats the numbers of scripts, which a few short tests cover.
	[ "$name" != redis-7.2 ] || run='RoundNumbers|DamagedCounter.*|DocumentedACL|.*OnTheWire' packages=.
	"$top/scripts/test.sh" "$packages" -count=1 -skip "$skip" -run "^Test($run)\$"
done
