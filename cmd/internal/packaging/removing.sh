#!/bin/sh
# Runs before the files below ROLLCALL_INSTALL_PREFIX, which only install.sh sets, are removed. The node leaves its
# cluster gracefully, and its BPF programs are detached. If this script fails, the package stays installed.
# Packages also run it before an upgrade, with $1 set to "upgrade" (dpkg) or 1 (rpm). It then does nothing.
set -e
case $1 in remove | 0) ;; *) exit 0 ;; esac
# Python compiles the module when root imports it, and no package lists the result.
compiled=${DPKG_ROOT-}${ROLLCALL_INSTALL_PREFIX:-/usr}/share/rollcall/python/rollcall/__pycache__
[ ! -d "$compiled" ] || find "$compiled" \( -name '__init__.*.pyc' -o -type d -empty \) -delete
unset ROLLCALL_SOCKET # The operator's environment may name the daemon of a lab.
zones=$(grep -lsE 'service name="rollcall(-migration)?"' /etc/firewalld/zones/*.xml /etc/firewalld/policies/*.xml || true)
[ -z "$zones" ] || echo "rollcall: firewalld will reject these files, because they use a service that is being removed:" $zones "
Remove it from them with \`firewall-cmd --permanent --remove-service\` before firewalld reloads." >&2
command -v systemctl >/dev/null || exit 0

# In a chroot, /run may be the host's.
systemd_runs() { [ -d /run/systemd/system ] && ! systemd-detect-virt --quiet --chroot; }

# query prints the output of systemctl. It fails if a running systemd does not answer, because an empty answer would
# stop another installation's service, or leave the BPF programs attached.
query() {
	if ! systemd_runs; then
		systemctl "$@" 2>/dev/null || true
	elif ! systemctl "$@"; then
		echo "rollcall: cannot remove the services, because \`systemctl $*\` failed; try again when systemd answers" >&2
		return 1
	fi
}

service=$(query show -p ExecStart -p ActiveState rollcalld.service)
runs=$(echo "$service" | sed -n 's/.*path=\([^ ;]*\).*/\1/p')
case $runs in
'' | "${ROLLCALL_INSTALL_PREFIX:-/usr}/sbin/rollcalld") ;;
*)
	echo "rollcall: the service runs $runs from another installation; leaving it running" >&2
	exit 0
	;;
esac
# The query would fail if no unit matched, so it also names one of systemd's own units.
installed=$(query list-unit-files --no-legend --full 'rollcall*' systemd-journald.service)
units=
for unit in rollcalld.service rollcall-slurm.service rollcall-vmd.service rollcall-ports.service; do
	! echo "$installed" | grep -q "^$unit " || units="$units $unit"
done
[ -n "$units" ] || exit 0
systemctl --quiet disable $units
if systemd_runs; then
	# VMs outlive their service. Their guests shut down before the node leaves, while they still have their network.
	case $units in *rollcall-vmd.service*) systemctl stop rollcall-vmd.service ;; esac
	# The limit exceeds the longest shutdown_timeout. The command fails on a node that is no VM host.
	timeout 3720 rollcall-vmd end 2>/dev/null || true
	! echo "$service" | grep -qxE 'ActiveState=(active|reloading)' || rollcall leave --until-start -t 10s || true
	systemctl stop $units
	systemctl kill --signal=KILL rollcall-vmd 'rollcall-vm-*.scope' 2>/dev/null || true
	rollcall detach --all
	rm -rf --one-file-system /run/rollcall
fi
