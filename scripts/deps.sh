#!/bin/sh
# scripts/deps.sh [PACKAGE...] makes sure that the tests find the programs of these Debian packages, by default of all.
# A program that is there will do, however it was installed. The others are installed on Debian, and named elsewhere.
set -eu
[ $# -gt 0 ] || set -- redis-server mariadb-server postgresql zookeeper pgbouncer faketime etcd-server etcd-client \
	nutcracker prometheus chromium cron systemd sqlite3
root=${DPKG_ROOT:-} # set by the tests of this script

have() { command -v "$1" >/dev/null 2>&1; }
have_daemon() { have "$1" || have "$root/usr/sbin/$1"; }
exists() { [ -e "$1" ]; } # the first match of a pattern

# found PACKAGE looks where the tests look.
found() {
	case $1 in
	redis-server) have "${REDIS_SERVER:-redis-server}" ;;
	mariadb-server) have_daemon mariadbd && have_daemon mariadb-install-db ;;
	postgresql) have "${POSTGRES_BIN:+$POSTGRES_BIN/}initdb" || exists "$root"/usr/lib/postgresql/*/bin/initdb ;;
	zookeeper) have java && { [ -n "${ZOOKEEPER_CLASSPATH:-}" ] || exists "$root/usr/share/java/zookeeper.jar"; } ;;
	pgbouncer | nutcracker | cron) have_daemon "$1" ;;
	faketime) exists "$root"/usr/lib/*/faketime/libfaketimeMT.so.1 || exists "$root"/usr/lib*/faketime/libfaketimeMT.so.1 ;;
	etcd-server) have etcd ;;
	etcd-client) have "${ETCDCTL:-etcdctl}" ;;
	prometheus) have prometheus && have promtool ;;
	chromium | curl | sqlite3) have "$1" ;;
	systemd) have systemd-analyze ;;
	*)
		echo "no test needs the package $1: see the list in $0" >&2
		exit 2
		;;
	esac
}

missing=
for package; do
	found "$package" || missing="$missing $package"
done
[ -n "$missing" ] || exit 0

refuse() {
	echo "These tests need the programs of the Debian packages:$missing" >&2
	echo "$1 docs/internals/testing.md says where the tests look for them. \"make test\" needs none." >&2
	exit 1
}

have apt-get || refuse 'This system has no apt-get, so install their equivalents.'
sudo=
if [ "$(id -u)" != 0 ]; then
	have sudo || refuse 'There is no sudo, so ask an administrator to install them.'
	sudo=sudo
fi
echo "Installing with ${sudo:+sudo }apt-get, for the tests on real servers:$missing"
echo 'No service is started or enabled. Press Ctrl-C to cancel.'
[ ! -t 0 ] || sleep 5
# shellcheck disable=SC2086 # a list
exec $sudo "$(dirname "$0")/apt-install.sh" $missing
