#!/bin/sh
# Installs the test servers that Debian lacks from conda-forge, each into a directory of its own under $PAWL_SERVERS.
# Does nothing if they are there.
set -eu
: "${PAWL_SERVERS:?run this through make}"

# install DIRECTORY PROGRAM PACKAGE
install() {
	[ ! -x "$PAWL_SERVERS/$1/bin/$2" ] || return 0
	if ! command -v micromamba >/dev/null 2>&1; then
		cat >&2 <<-TEXT
			$3 is not in Debian, and micromamba, which installs it from conda-forge, is not in the PATH.
			Get micromamba (a single program): https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html
			"make test" does not need it.
		TEXT
		exit 1
	fi
	echo "installing $3 into $PAWL_SERVERS/$1"
	rm -rf "${PAWL_SERVERS:?}/$1" # what an interrupted installation left
	micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$PAWL_SERVERS/$1" "$3"
}

install mysql-8.4 mysqld mysql-server=8.4.2
install redis-6.2 redis-server redis-server=6.2.6
install redis-7.2 redis-server redis-server=7.2.4
install redis-8 redis-server redis-server=8.8
install valkey valkey-server valkey-server=9.1
install kvrocks kvrocks kvrocks=2.14.0
install seaweedfs weed seaweedfs=4.18
install kubernetes kube-apiserver kubernetes-server=1.34.3
