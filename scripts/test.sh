#!/bin/sh
# scripts/test.sh 'PACKAGE...' [FLAG...] runs go test in the current directory. The last line counts the tests.
#
# The tests start many real servers, so on a busy machine a few may miss a timeout. Up to thirty failures (a subtest
# counts with its parents) are repeated once, and named. Nothing is repeated after a safety failure: see
# tools/testguard. go vet is a target of its own.
set -eu
top=$(cd "$(dirname "$0")/.." && pwd)
export GOGC="${GOGC:-400}" # compiler, linker and tests are short of processors here, not of memory
packages=$1
shift
make -s -C "$top" bin/gotestsum bin/testguard
exec "$top/bin/gotestsum" --format pkgname --format-hide-empty-pkg --rerun-fails=1 --rerun-fails-max-failures=30 \
	--raw-command -- "$top/bin/testguard" "$packages" -vet=off -timeout 25m "$@"
