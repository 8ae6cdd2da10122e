#!/bin/sh
# Run after files were installed or upgraded below PREFIX, /usr for packages. A daemon that runs is restarted, which
# removes nobody. Nothing else is started: a node joins its cluster when the operator says so.
set -e
prefix=${PREFIX:-/usr}
units='rollcalld.service rollcall-slurm.service rollcall-vmd.service'

! command -v systemd-sysusers >/dev/null || systemd-sysusers rollcall.conf ||
	echo 'rollcall: there is no group rollcall: root alone may give orders' >&2
! command -v systemd-tmpfiles >/dev/null || systemd-tmpfiles --create rollcall.conf || true # it says what it lacks

# What runs is what systemd and shells find first, and not what was installed last.
first=
hides() { [ ! -f "$1" ] || [ ! -f "$2" ] || first="$first $1"; }
for unit in $units; do
	hides "/etc/systemd/system/$unit" "$prefix/lib/systemd/system/$unit"
	hides "/usr/local/lib/systemd/system/$unit" "/usr/lib/systemd/system/$unit"
done
for command in bin/rollcall sbin/rollcalld sbin/rollcall-vmd; do
	hides "/usr/local/$command" "/usr/$command"
done
[ -z "$first" ] || echo "rollcall: what runs is not all of the package or of one \`make install\`. These hide others of the same name:$first.
Unless that is meant, remove them: \`make uninstall\` does where \`make install\` brought them." >&2

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	systemctl try-restart $units || true # the journal says why
fi
