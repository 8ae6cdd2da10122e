#!/bin/sh
# Runs after the package was removed or upgraded. Only dpkg has "purge"; rpm keeps the configuration, key and state.
set -e

# purge DIRECTORY PATTERN deletes the files directly in the directory whose names match the extended regular expression,
# and then the directory if it is empty. Operators keep hooks, backups and mount points in these directories, so nothing
# is deleted recursively.
purge() {
	[ -d "$1" ] || return 0
	find "$1/" -mindepth 1 -maxdepth 1 ! -type d -regextype posix-extended -regex ".*/($2)" -delete
	[ -L "$1" ] || rmdir "$1" 2>/dev/null || echo "rollcall: keeping $1, which is a mount point or contains other files" >&2
}

# purge_vm_dir DIRECTORY deletes the files of rollcall-vmd, unless a VM or a disk is left. Those may need all of them.
purge_vm_dir() {
	[ -d "$1" ] || return 0
	left=$(find "$1/" -mindepth 1 -maxdepth 1 -type d)
	if [ -n "$left" ]; then
		echo "rollcall: keeping $1, which may contain the disks of VMs" >&2
	else
		purge "$1" '\.?(shared-storage|local-locks|vm-dirs\.json)(\.[0-9]+)?|rollcall-vmd\.lock'
	fi
}

case $1 in
# When rpm goes back to a release, the reload ends the reservation of the ports, whose unit is gone only now.
remove | 0 | 1) [ ! -d /run/systemd/system ] || systemctl daemon-reload ;;
purge)
	root=${DPKG_ROOT-}
	if [ -e "$root/usr/local/sbin/rollcalld" ]; then
		echo 'rollcall: keeping the configuration, key and state, because /usr/local/sbin/rollcalld needs them' >&2
		exit 0
	fi
	# The Slurm service names its file after the cluster.
	cluster=$(LC_ALL=C sed -nE "s/^[^#[:alnum:]]*cluster[\"']?[[:blank:]]*=[[:blank:]]*[\"']+([a-z0-9-]+)[\"'].*/\1/Ip" \
		"$root/etc/rollcall/rollcall.toml" 2>/dev/null | head -n 1)
	purge "$root/var/lib/rollcall-slurm" "($cluster)\.json|\.($cluster)\.json\.[0-9]+"
	rmdir "$root/etc/rollcall/hooks.d" "$root/etc/rollcall/checks.d" 2>/dev/null || true
	purge "$root/etc/rollcall" 'rollcall\.toml|slurm\.toml|cluster\.key'
	state='(record|former-record|reserved|identity|founders|rosters|departures|expected|left|since|vm-dirs)\.json|events\.jsonl|instance|lock|returned-vm-[0-9]+'
	purge "$root/var/lib/rollcall" "$state|\.($state)\.[0-9]+"
	purge_vm_dir "$root/var/lib/rollcall-vmd"
	# systemd-sysusers creates a local group with an ID below 1000. Any other group of that name is the site's.
	[ -n "$root" ] || ! getent -s files group rollcall | grep -qE '^rollcall:[^:]*:[0-9]{1,3}:' || groupdel rollcall || true
	;;
esac
