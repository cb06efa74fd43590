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

# without_pins copies a go.mod, and leaves out the versions of its pins.
without_pins() { sed "s,\($root[^ ]*\) v[0-9][^ ]*,\1,"; }

pinned_versions() { cat $mods | pins | cut -d' ' -f2 | sort -u; }

# stamp_of COMMIT prints its time and its hash, with which its pseudo-versions end. stamp_in VERSION prints that end.
stamp_of() { TZ=UTC0 git log -1 --no-show-signature --date=format-local:%Y%m%d%H%M%S --format=%cd-%H "$1" | cut -c1-27; }
stamp_in() { printf %s "$1" | tail -c 27; }

# version_of DIRECTORY COMMIT prints the pseudo-version of that module, which sorts above its tags that COMMIT descends from.
version_of() {
	prefix=$(echo "$1/" | cut -c3-) # of the module's tags: "" or "redislock/"
	tag=$(git -c versionsort.suffix=- tag --list "${prefix}v[01].*" --merged "$2" --sort=-version:refname | head -n 1)
	tag=${tag#"$prefix"}
	case $tag in
	"") echo "v0.0.0-$(stamp_of "$2")" ;;
	*-*) echo "$tag.0.$(stamp_of "$2")" ;;
	*) echo "${tag%.*}.$((${tag##*.} + 1))-0.$(stamp_of "$2")" ;;
	esac
}

# is_on_main VERSION succeeds for a pseudo-version of a commit of main.
is_on_main() {
	git merge-base --is-ancestor "${1##*-}" "$main" 2>/dev/null && [ "$(stamp_of "${1##*-}")" = "$(stamp_in "$1")" ]
}

# mod_at DIRECTORY VERSION prints the go.mod of that version. It fails if the module had another path then.
mod_at() {
	git show "${2##*-}:$1/go.mod" 2>/dev/null | grep -qx "module $root${1#.}" && git show "${2##*-}:$1/go.mod"
}

# broken_pins follows the pins of the go.mod files on its input, and the pins of those versions, as the go command does.
# It prints the ones that cannot be fetched from main.
broken_pins() {
	pins | while read -r dir version; do
		if is_on_main "$version" && text=$(mod_at "$dir" "$version"); then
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
		[ "$(git show "$commit:$mod" 2>/dev/null | without_pins)" = "$(without_pins <"$mod")" ] || echo "${mod#./}"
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
	new=$(version_of . "$base")
	for old in $(pinned_versions); do
		is_on_main "$old" || continue
		# The go command selects the version with the latest time, so the times must rise from pin to pin.
		printf '%s\n' "$(stamp_in "$old")" "$(stamp_in "$new")" | sort -C ||
			fail "$new is older than the pin $old: check the clock, and add a commit to $main"
		[ "${old%%-*}" = v0.0.0 ] || [ "${new%%-*}" != v0.0.0 ] || fail "this needs the tags: run git fetch --tags"
	done
	[ "$(git log -1 --no-show-signature --format=%ct "$base")" -lt "$(date +%s)" ] || sleep 1
	edits=
	for dir in $(scripts/published.sh); do
		edits="$edits s,\($root${dir#.}\) v[0-9][^ ]*,\1 $(version_of "$dir" "$base"),;"
	done
	for mod in $mods; do
		text=$(sed "$edits" "$mod")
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
