#!/bin/sh
# scripts/test.sh PACKAGES [FLAG...] runs tests. The last line counts them. The tests start many real servers and kill
# them: on a busy machine a few may miss their generous limits, so up to thirty failures (a test counts with those
# around it) are run once more, and named. go vet is a target of its own.
set -eu
cd "$(dirname "$0")/.."
export GOGC="${GOGC:-400}" # compiler, linker and tests are short of processors here, not of memory
packages=$1
shift
redis-server --version
dpkg-query -W -f '${Package} ${Version}\n' mariadb-server postgresql etcd-server zookeeper 2>/dev/null || true
# An etcd of the current line is built once, from its own module, and kept in the build cache.
GOWORK=off go -C etcdlock/etcdtest/server tool -n go.etcd.io/etcd/server/v3 >/dev/null
exec "${GOTESTSUM:-gotestsum}" --format pkgname --format-hide-empty-pkg --rerun-fails=1 --rerun-fails-max-failures=30 \
	--packages="$packages" -- -vet=off -timeout 25m "$@"
