#!/bin/sh
# scripts/tidy.sh DIRECTORY [-diff]: go mod tidy for one module, with pawl's other modules as they are in this tree.
set -eu
top=$(cd "$(dirname "$0")/.." && pwd -P)
cd "${1:?name the directory of a module}"
shift
export GOWORK=off
[ "$(pwd -P)" = "$top/cmd/pawl" ] || exec go mod tidy "$@"

# go install refuses a module with replace lines, so the command has them only in a copy of its go.mod.
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cp go.mod go.sum "$tmp"
add='' drop=''
for dir in $("$top/scripts/published.sh"); do
	module=github.com/pawl-lock/pawl${dir#.}
	add="$add -replace=$module=../..${dir#.}"
	drop="$drop -dropreplace=$module"
done
go mod edit $add "$tmp/go.mod"
go mod tidy -modfile="$tmp/go.mod" "$@"
[ "${1:-}" != -diff ] || exit 0
go mod edit $drop "$tmp/go.mod"
cp "$tmp/go.mod" "$tmp/go.sum" .
