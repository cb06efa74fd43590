#!/bin/sh
# scripts/test-mysql.sh [FLAG...] runs the MariaDB suites on MySQL: sqllock, sqllock/tables, fence.Do and OnceInTx.
# It uses the mysqld in $MYSQL_BIN, by default $PAWL_SERVERS/mysql-8.4/bin. Flags are passed to go test.
set -eu
cd "$(dirname "$0")/.."
export PAWL_MYSQL=1

# The cases for other databases run in make test.
others='(?i:postgres|pgbouncer|sqlite)'
exec scripts/test.sh './sqllock ./sqllock/integration/server ./sqllock/tables/integration/plain
	./sqllock/tables/integration/shedlock ./test/fence ./test/once' \
	-skip "$others|./^$others|TestConformanceByTheClientsClock" "$@"
