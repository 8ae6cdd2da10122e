#!/bin/sh
# Run before files below PREFIX, /usr for packages, are removed, and by packages also before they are upgraded: then $1 is
# "upgrade" for dpkg, 1 for rpm. The node leaves its cluster in good order, and its kernel answers no more. What fails
# keeps the package installed.
set -e
case $1 in remove | 0) ;; *) exit 0 ;; esac
command -v systemctl >/dev/null || exit 0
runs=$(systemctl show -P ExecStart rollcalld.service 2>/dev/null | sed -n 's/.*path=\([^ ;]*\).*/\1/p')
case $runs in
'' | "${PREFIX:-/usr}/sbin/rollcalld") ;;
*)
	echo "rollcall: the service runs $runs, which stays as it is" >&2
	exit 0
	;;
esac
units=
for unit in rollcalld.service rollcall-slurm.service rollcall-vmd.service; do
	[ -z "$(systemctl list-unit-files --no-legend "$unit")" ] || units="$units $unit"
done
[ -n "$units" ] || exit 0
systemctl --quiet disable $units
if [ -d /run/systemd/system ] && ! systemd-detect-virt --quiet --chroot; then # in an image, /run may be the host's
	! systemctl --quiet is-active rollcalld || rollcall leave --until-start -t 10s || true
	systemctl stop $units
	timeout 60 rollcall-vmd end 2>/dev/null || true # its machines, which outlive it; most nodes have none
	systemctl kill --signal=KILL rollcall-vmd 'rollcall-vm-*.scope' 2>/dev/null || true
	rollcall detach --all
	rm -rf /run/rollcall
fi
