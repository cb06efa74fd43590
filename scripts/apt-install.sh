#!/bin/sh
# scripts/apt-install.sh PACKAGE... installs Debian packages for their programs alone, as root. Their services are
# neither started nor left enabled, and those that were there are not stopped, restarted or disabled.
set -eu
root=${DPKG_ROOT:-} # set by the tests of this script
policy=$root/usr/sbin/policy-rc.d
saved=$policy.before-pawl
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
# --no-remove fails where a package would replace another, as MariaDB does MySQL.
set -- install -y -qq --no-install-recommends --no-upgrade --no-remove "$@"

# boot_links lists the symbolic links with which systemd and SysV init start services.
boot_links() {
	find "$root/etc/systemd/system" "$root"/etc/rc?.d -type l ! -path '*/rc?.d/K*' 2>/dev/null | sort
}

disable_new_services() {
	boot_links | comm -13 "$scratch/links" - | while read -r link; do
		case $link in
		*/rc?.d/S*) mv "$link" "${link%/*}/K${link##*/S}" ;; # the next upgrade would restore a deleted one
		*) rm "$link" ;;
		esac
	done
}

# Package scripts ask policy-rc.d before they start or stop a service. The status 101 forbids it.
forbid_service_actions() {
	[ ! -e "$policy" ] || mv "$policy" "$saved"
	printf '#!/bin/sh\n# written by pawl\nexit 101\n' >"$policy"
	chmod 755 "$policy"
}

restore_policy() {
	if grep -qs '^# written by pawl$' "$policy"; then
		rm "$policy"
	fi
	[ ! -e "$saved" ] || mv "$saved" "$policy"
}

clean_up() {
	trap '' HUP INT TERM
	restore_policy
	disable_new_services
	rm -r "$scratch"
}

restore_policy # in case an earlier run was killed
apt-get update -qq
apt-get "$@" --download-only

scratch=$(mktemp -d)
boot_links >"$scratch/links"
trap clean_up EXIT
trap 'exit 130' HUP INT PIPE TERM
forbid_service_actions
# setsid keeps Ctrl-C from dpkg. A package that is left unconfigured would start its service in the next run of apt.
echo 'Unpacking. Ctrl-C takes effect when that has finished.'
if ! setsid --wait apt-get "$@" </dev/null >"$scratch/log" 2>&1; then
	cat "$scratch/log" >&2
	exit 1
fi
