#!/bin/bash
# Usage: tests/tools.sh check|install SET PACKAGE...
#
# Checks that the Debian packages of a set of tools are installed, or installs the missing ones. The Makefile lists the
# sets, and only `make install-tools` installs any.
set -euo pipefail
action=$1 set=$2
shift 2

fail() { printf '%s\n' "$@" >&2; exit 1; }

if ! command -v dpkg-query >/dev/null; then
	echo "this system is not Debian, so you must provide the equivalents of these packages: $*" >&2
	[[ $action = check ]]
	exit
fi
missing=()
for package; do
	[[ $(dpkg-query -W -f '${Status}' "$package" 2>/dev/null) = *'ok installed'* ]] || missing+=("$package")
done
((${#missing[@]})) || exit 0
[[ $action = install ]] || fail "these Debian packages are missing: ${missing[*]}" "to install them, run as root: make install-tools TOOLS=$set"
((EUID == 0)) || fail "only root can install these packages: ${missing[*]}"

# The temporary policy-rc.d prevents the packages from starting their services, such as MUNGE, before the next boot.
policy=/usr/sbin/policy-rc.d
if [[ ! -e $policy ]]; then
	trap 'rm -f "$policy"' EXIT
	install -m 0755 /dev/stdin "$policy" <<<$'#!/bin/sh\nexit 101'
fi
echo "installing ${missing[*]}; a service that a package enables starts with the next boot"
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "${missing[@]}" >/dev/null
