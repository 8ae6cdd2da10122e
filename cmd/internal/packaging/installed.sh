#!/bin/sh
# Runs after files were installed or upgraded below ROLLCALL_INSTALL_PREFIX, which only install.sh sets. It restarts
# services that are running, which does not remove the node from its cluster. It starts nothing else, because the
# operator decides when to join.
set -e
[ "${1-}" != abort-remove ] || exit 0 # dpkg passes this after removing.sh has failed, and installs no new files.
prefix=${ROLLCALL_INSTALL_PREFIX:-/usr}
units='rollcalld.service rollcall-slurm.service rollcall-vmd.service'

! command -v systemd-sysusers >/dev/null || systemd-sysusers rollcall.conf ||
	echo 'rollcall: failed to create the group rollcall, so only root can change the cluster' >&2
! command -v systemd-tmpfiles >/dev/null || systemd-tmpfiles --create rollcall.conf || true # It prints its own errors.

# systemd and shells run the first file in their search path, which may not be the one that was just installed.
first=
hides() { [ ! -f "$1" ] || [ ! -f "$2" ] || first="$first $1"; }
for unit in $units rollcall-ports.service rollcall-check.socket rollcall-check@.service; do
	hides "/etc/systemd/system/$unit" "$prefix/lib/systemd/system/$unit"
	hides "/usr/local/lib/systemd/system/$unit" "/usr/lib/systemd/system/$unit"
done
for command in bin/rollcall sbin/rollcalld sbin/rollcall-vmd; do
	hides "/usr/local/$command" "/usr/$command"
done
[ -z "$first" ] || echo "rollcall: found files from more than one installation. These hide others of the same name:$first.
Remove them unless this is intended. If \`make install\` created them, run \`make uninstall\`." >&2

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	systemctl try-restart $units || true # The journal shows any errors.
fi
