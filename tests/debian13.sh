#!/bin/bash
# Usage: tests/debian13.sh [PACKAGE...] -- COMMAND [ARGUMENT...]
#
# Runs a command as root in Debian 13, which has newer releases of Slurm, QEMU and libvirt than Debian 12. The script
# first installs that system and any missing packages into ROLLCALL_DEBIAN13 (default: bin/debian13). It downloads
# the Go modules on the host, because the system has no root certificates.
#
# The command keeps the environment, the kernel and the network. It sees the checkout, the working directory, Go and its
# caches, and the directories in ROLLCALL_DEBIAN13_BIND (separated by colons) at their usual paths. It gets a mount
# namespace with its own /run and BPF file system, so no mount or pin outlasts its processes.
set -euo pipefail

fail() { echo "debian13.sh: $*" >&2; exit 1; }

# enter runs a command in the system. It uses pivot_root, because setns would take a process out of a mere chroot.
enter() {
	local dir
	mount --bind "$root" "$root"
	mount -t tmpfs -o mode=755 tmpfs "$root/run"
	for dir in "${shared[@]}"; do
		mkdir -p "$root$dir"
		mount --rbind "$dir" "$root$dir"
	done
	mount -t bpf bpf "$root/sys/fs/bpf"
	dir=$PWD
	cd "$root"
	pivot_root . mnt
	hash -r
	umount --lazy /mnt
	cd "$dir"
	exec "$@"
}

# inside runs enter in a new mount namespace. It replaces the calling shell, so that signals reach the command.
inside() {
	exec unshare --mount --propagation private bash -euc "$(declare -p root shared; declare -f enter)"'; enter "$@"' debian13.sh "$@"
}

# create_system renames the system only when it is complete. Its policy-rc.d keeps packages from starting services.
create_system() {
	command -v mmdebstrap >/dev/null || fail "mmdebstrap is missing; install the package of that name"
	echo "installing Debian 13 into $root" >&2
	rm -rf --one-file-system "$root.partial"
	mmdebstrap --quiet --mode=root --variant=minbase --include=iproute2,procps trixie "$root.partial"
	install -m 0755 /dev/stdin "$root.partial/usr/sbin/policy-rc.d" <<<$'#!/bin/sh\nexit 101'
	mv -T "$root.partial" "$root"
}

install_packages() {
	local package missing=()
	for package in "${packages[@]}"; do
		[[ $(dpkg-query --admindir="$root/var/lib/dpkg" -W -f '${Status}' "$package" 2>/dev/null) = *'ok installed' ]] || missing+=("$package")
	done
	((${#missing[@]})) || return 0
	echo "installing ${missing[*]} into $root" >&2
	(inside env -u TMPDIR DEBIAN_FRONTEND=noninteractive LC_ALL=C sh -c \
		'apt-get update -qq --error-on=any && apt-get install -qq -y --no-install-recommends "$@"' sh "${missing[@]}") </dev/null >/dev/null
}

packages=(netbase) # netbase creates /etc/hosts, over which the lab mounts its own file.
while (($#)) && [[ $1 != -- ]]; do
	packages+=("$1")
	shift
done
(($# > 1)) || fail "usage: tests/debian13.sh [PACKAGE...] -- COMMAND [ARGUMENT...]"
shift
((EUID == 0)) || fail "this script needs root, because it installs a system and mounts file systems"

checkout=$(realpath "$(dirname "$0")/..")
root=$(realpath -m "${ROLLCALL_DEBIAN13:-$checkout/bin/debian13}")
IFS=: read -ra shared <<<"/proc:/sys:/dev:$checkout:$PWD${ROLLCALL_DEBIAN13_BIND:+:$ROLLCALL_DEBIAN13_BIND}"
if command -v go >/dev/null; then
	mapfile -t go_dirs < <(go env GOROOT GOMODCACHE GOCACHE)
	mkdir -p "${go_dirs[@]}"
	go -C "$checkout" mod download
	shared+=("${go_dirs[@]}")
	PATH=${go_dirs[0]}/bin:$PATH
fi

mkdir -p "$(dirname "$root")"
{
	flock --timeout 1800 9 || fail "another installation into $root has not finished within 30 minutes"
	[[ -d $root ]] || create_system
	install_packages
} 9>"$root.lock"
inside "$@"
