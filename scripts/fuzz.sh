#!/bin/sh
# Runs every fuzz target of the workspace for so many executions each, which take a few seconds. With a time instead of
# a count, a target may fail with "context deadline exceeded" when that time ends in the middle of an execution.
#
# Only pawl's own packages guide the search by their coverage. go test -fuzz would compile every dependency again for
# that, which takes longer than all targets together.
set -eu
cd "$(dirname "$0")/.."
count=${1:-10000x}
binary=$PWD/.cache/fuzz.test
corpus=$(go env GOCACHE)/fuzz
for dir in $(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' work | sed 's|^github.com/pawl-lock/pawl|.|'); do
	grep -lqs '^func Fuzz' "$dir"/*_test.go || continue
	go test -c -vet=off -gcflags='github.com/pawl-lock/pawl/...=-d=libfuzzer -dwarf=false' -ldflags=-w -o "$binary" "$dir"
	targets=$(cd "$dir" && "$binary" -test.list '^Fuzz')
	for f in $targets; do
		echo "fuzz $dir $f"
		n=$count
		# One execution of this target runs every command with a password in every position: 10,000 take 15 minutes.
		[ "$f $count" != "FuzzPasswordInEveryPosition 10000x" ] || n=300x
		(cd "$dir" && "$binary" -test.run '^$' -test.fuzz "^$f\$" -test.fuzztime "$n" -test.fuzzcachedir "$corpus/pawl/$dir")
	done
done
