#!/bin/sh
# A pin is the commit at which one published module requires another. See docs/internals/releasing.md.
#
#   scripts/pins.sh update   pins the last commit that HEAD shares with main, or with the branch $MAIN
#   scripts/pins.sh check    fails unless the pins can be installed, and have the product code of the working tree
#
# Both read only this repository, and commit nothing.
set -eu
cd "$(dirname "$0")/.."
export LC_ALL=C
root=github.com/pawl-lock/pawl
main=${MAIN:-main}
mods=$(scripts/published.sh | sed 's,$,/go.mod,')

fail() {
	echo "pins: $*" >&2
	exit 1
}

# pins prints "DIRECTORY VERSION" for each pin in the go.mod files on its input.
pins() { sed -n "s,.*$root\([^ ]*\) \(v[0-9][^ ]*\).*,.\1 \2,p" | sort -u; }

# with_pins VERSION copies a go.mod, with that version in all pins.
with_pins() { sed "s,\($root[^ ]*\) v[0-9][^ ]*,\1 $1,"; }

pinned_versions() { cat $mods | pins | cut -d' ' -f2 | sort -u; }

# version_of COMMIT prints its pseudo-version.
version_of() {
	echo "v0.0.0-$(TZ=UTC0 git log -1 --no-show-signature --date=format-local:%Y%m%d%H%M%S --format=%cd-%H "$1" | cut -c1-27)"
}

# is_on_main VERSION succeeds for the pseudo-version of a commit of main.
is_on_main() {
	git merge-base --is-ancestor "${1##*-}" "$main" 2>/dev/null && [ "$(version_of "${1##*-}")" = "$1" ]
}

# broken_pins follows the pins of the go.mod files on its input, and the pins of those versions, as the go command does.
# It prints the ones that cannot be fetched from main.
broken_pins() {
	pins | while read -r dir version; do
		if is_on_main "$version" && text=$(git show "${version##*-}:$dir/go.mod" 2>/dev/null); then
			echo "$text" | broken_pins
		else
			echo "$root${dir#.} $version"
		fi
	done
}

# changes_since COMMIT prints the files of the product that differ in the working tree.
changes_since() {
	commit=$1
	set -- ':!*.md' ':!docs' ':!*_test.go' ':(exclude,glob)**/testdata/**' ':!test' ':!examples' ':!tools' ':!scripts' \
		':!Makefile' ':!.*' ':!go.work*' ':!*go.sum' ':!*go.mod'
	git diff --name-only "$commit" -- "$@"
	git ls-files --others --exclude-standard -- "$@"
	for mod in $mods; do
		[ "$(git show "$commit:$mod" 2>/dev/null | with_pins v0)" = "$(with_pins v0 <"$mod")" ] || echo "${mod#./}"
	done
}

# expect_none LIST MESSAGE prints both and fails, unless LIST is empty.
expect_none() {
	[ -n "$1" ] || return 0
	echo "$1" | sort -u | sed 's/^/  /' >&2
	fail "$2"
}

check() {
	broken=$(cat $mods | broken_pins)
	expect_none "$broken" "the pins lead to these versions, which $main does not have: commit to $main, then run make pins"
	for version in $(pinned_versions); do
		changes=$(changes_since "${version##*-}")
		expect_none "$changes" "these files differ from the pinned ${version##*-}: commit them to $main, then run make pins"
	done
	echo "The pins are current:" $(pinned_versions)
}

update() {
	base=$(git merge-base HEAD "$main")
	new=$(version_of "$base")
	# The go command selects the version with the latest time, so the times must rise from pin to pin.
	for old in $(pinned_versions); do
		if is_on_main "$old" && [ "$(printf '%s\n' "$old" "$new" | sort | tail -n 1)" != "$new" ]; then
			fail "$new is older than the pin $old: check the clock, and add a commit to $main"
		fi
	done
	[ "$(git log -1 --no-show-signature --format=%ct "$base")" -lt "$(date +%s)" ] || sleep 1
	for mod in $mods; do
		text=$(with_pins "$new" <"$mod")
		printf '%s\n' "$text" >"$mod"
	done
	echo "Pinned $new. Commit the go.mod files, and run make pins-check. Never amend or rebase the pinned commit."
}

case ${1:-} in
update | check) ;;
*) fail "usage: scripts/pins.sh update|check" ;;
esac
[ -e .git ] || fail "this needs a git clone, not a source archive"
[ "$(git rev-parse --is-shallow-repository)" = false ] || fail "this needs the history: run git fetch --unshallow"
git rev-parse --quiet --verify "$main^{commit}" >/dev/null || fail "there is no branch $main: name it, as in MAIN=origin/main"
"$1"
