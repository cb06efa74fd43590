#!/bin/sh
# scripts/newest.sh PROGRAM [ARGUMENT...] runs a program of this tree in a copy of it that has the newest client libraries.
set -eu
cd "$(dirname "$0")/.."
program=$PWD/${1:?usage: scripts/newest.sh PROGRAM [ARGUMENT...]}
shift
libraries='github.com/redis/go-redis/v9 github.com/redis/rueidis github.com/jackc/pgx/v5 github.com/go-sql-driver/mysql
	modernc.org/sqlite go.etcd.io/etcd/client/v3 github.com/go-zookeeper/zk
	github.com/gin-gonic/gin github.com/labstack/echo/v4 github.com/labstack/echo/v5'
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
trap 'exit 1' INT TERM
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$copy"
cd "$copy"

# A workspace builds with the highest version that any of its modules requires, so one module is enough.
# shellcheck disable=SC2086 # a list
GOWORK=off go -C test get $libraries
go work use # A library may need a newer Go.
# shellcheck disable=SC2086 # a list
go list -m $libraries

# The tests of gormfence are outside the workspace.
GOWORK=off go -C test/libraries get gorm.io/gorm gorm.io/plugin/dbresolver
GOWORK=off go -C test/libraries list -m gorm.io/gorm gorm.io/plugin/dbresolver
"$program" "$@"
