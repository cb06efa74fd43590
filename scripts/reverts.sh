#!/bin/sh
# scripts/reverts.sh TIME [PATCH...] verifies that the saved program of each known fault fails with its patch, and passes
# without it. If it does not fail, the script searches for a new one for at most TIME, and saves it beside the patch.
# Patches are applied to a copy of the working tree.
#
# The line "Search:" of a patch has the flags for its search. The default patches are test/sim/testdata/reverts.
set -eu
cd "$(dirname "$0")/.."
limit=${1:?usage: scripts/reverts.sh TIME [PATCH...]}
shift
[ $# -gt 0 ] || set -- test/sim/testdata/reverts/*.patch
overlay=$(bin/simoverlay .cache/simoverlay) # quoted flags
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM
mkdir "$scratch/tree"
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$scratch/tree"

# build NAME compiles the simulator in the copy.
build() { eval 'GOWORK=off go -C "$scratch/tree/test/sim" test -c -vet=off -o "$scratch/$1"' "$overlay"; }

# simulate NAME FLAG... runs that simulator, where its only known fault is the one in $scratch/testdata.
simulate() {
	binary=$1
	shift
	(cd "$scratch" && "./$binary" "$@" >log 2>&1)
}
mkdir -p "$scratch/testdata/reverts"
touch "$scratch/testdata/reverts/fault.patch"
program=$scratch/testdata/reverts/fault.json

# violations prints how the program fails with the patch, if it does.
violations() {
	simulate faulty -test.run '^TestKnownFaults$' ||
		sed -n 's/.*VIOLATION: \(.* seeds fail\), first seed [0-9]*: \([^:]*\):.*/\1 (\2)/p' "$scratch/log"
}

# try PATCH prints the outcome, and fails unless a program finds the fault.
try() {
	saved=${1%.patch}.json
	if ! git -C "$scratch/tree" apply <"$1"; then
		echo "does not apply: rewrite it for the present code"
		return 1
	fi
	rm -f "$scratch/faulty" "$program"
	build faulty
	git -C "$scratch/tree" apply --reverse <"$1"
	[ -f "$scratch/faulty" ] || return 1
	[ ! -f "$saved" ] || cp "$saved" "$program"
	found=$(violations)
	if [ -z "$found" ]; then
		printf 'no saved program finds it, searching for %s: ' "$limit"
		rm -f "$program"
		# shellcheck disable=SC2046 # a list
		simulate faulty -test.run '^TestSearch$' -from 1 -for "$limit" -shrink "$limit" -save "$program" \
			$(sed -n 's/^Search: //p' "$1")
		[ ! -f "$program" ] || found=$(violations)
	fi
	if [ -z "$found" ]; then
		echo "missed: $(head -n 5 "$scratch/log")"
		return 1
	fi
	if ! simulate correct -test.run '^TestKnownFaults$'; then
		echo "this program also fails without the patch:"
		cat "$program" "$scratch/log"
		return 1
	fi
	if ! cmp -s "$program" "$saved"; then
		cp "$program" "$saved" || return 1
		found="$found with a new program: commit $saved"
	fi
	echo "$found"
}

build correct
status=0
for patch; do
	printf '%s: ' "$(basename "$patch" .patch)"
	try "$patch" || status=1
done
exit $status
