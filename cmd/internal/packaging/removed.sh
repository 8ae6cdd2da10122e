#!/bin/sh
# Runs after the package was removed or upgraded. Only dpkg has "purge"; rpm keeps the configuration, key and state.
set -e
case $1 in
remove | 0) [ ! -d /run/systemd/system ] || systemctl daemon-reload ;;
purge)
	if [ -e /usr/local/sbin/rollcalld ]; then
		echo 'rollcall: keeping the configuration, key and state, because /usr/local/sbin/rollcalld needs them' >&2
		exit 0
	fi
	rm -rf /etc/rollcall /var/lib/rollcall /var/lib/rollcall-vmd /var/lib/rollcall-slurm
	! getent group rollcall >/dev/null || groupdel rollcall || true
	;;
esac
