#!/bin/sh
# scripts/reverts.sh TIME [PATCH...] tests the simulator. It applies each patch to a copy of the working tree, and
# searches from the seed 1 for at most TIME. A fault counts as found if a seed fails that passes without the patch.
#
# The line "Search:" of a patch has the flags for its search. The default patches are test/sim/testdata/reverts.
set -eu
cd "$(dirname "$0")/.."
limit=${1:?usage: scripts/reverts.sh TIME [PATCH...]}
shift
[ $# -gt 0 ] || set -- test/sim/testdata/reverts/*.patch
overlay=$(bin/simoverlay .cache/simoverlay)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM
mkdir "$scratch/tree"
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$scratch/tree"

# build NAME compiles the simulator in the copy.
# shellcheck disable=SC2086 # a list
build() { GOWORK=off go -C "$scratch/tree/test/sim" test -c -vet=off $overlay -o "$scratch/$1"; }

# search NAME SEED TIME runs that simulator until its first failure.
# shellcheck disable=SC2086 # a list
search() {
	"$scratch/$1" -test.run '^TestSearch$' -first -reports 0 -from "$2" -for "$3" $flags >"$scratch/log" 2>&1
}

# try PATCH prints the outcome, and fails unless the fault is found.
try() {
	flags=$(sed -n 's/^Search: //p' "$1")
	if ! git -C "$scratch/tree" apply <"$1"; then
		echo "does not apply: rewrite it for the present code"
		return 1
	fi
	rm -f "$scratch/faulty"
	build faulty
	git -C "$scratch/tree" apply --reverse <"$1"
	if search faulty 1 "$limit"; then
		echo "missed on $(grep -o '^.* seeds' "$scratch/log")"
		return 1
	fi
	seed=$(sed -n 's/.*VIOLATION: [^,]*, seed \([0-9]*\):.*/\1/p' "$scratch/log")
	check=$(sed -n 's/.*VIOLATION: [^[]*\[\([^:]*\):.*/\1/p' "$scratch/log")
	if [ -z "$seed" ]; then
		echo "the search has failed: $(head -n 3 "$scratch/log")"
		return 1
	fi
	if ! search correct "$seed" 1ns; then
		echo "the seed $seed also fails without the patch"
		return 1
	fi
	echo "found with the seed $seed by the check $check"
}

build correct
status=0
for patch; do
	printf '%s: ' "$(basename "$patch" .patch)"
	try "$patch" || status=1
done
exit $status
