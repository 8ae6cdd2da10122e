#!/bin/bash
# Usage: system.sh DIRECTORY
#
# Installs the Debian 13 that all hosts of the site run into a new directory. The result is cached, so it contains
# nothing from Rollcall. It omits large files that the site does not use, because each compute node unpacks it at boot.
set -euo pipefail

unused=(
	'/usr/share/'{doc,info,locale,man,zoneinfo,perl,perl5,bash-completion}'/*' '/usr/lib/python3*'
	'/usr/lib/*/'{gconv,perl}'/*' '/usr/lib/*/lib'{LLVM,z3,amd,hsa,perl}'*' '/usr/lib/*/ucx/*'{rocm,_ib,rdmacm,fuse}'*'
)
mmdebstrap --quiet --mode=root --variant=essential \
	--include=systemd-sysv,dbus,kmod,iproute2,procps,mount,nfs-kernel-server,munge,slurmctld,slurmd,slurm-client,libmpich12 \
	trixie "$1"
cd "$1"
for pattern in "${unused[@]}"; do rm -rf .$pattern; done
rm -rf usr/bin/python3* var/cache/* var/lib/apt etc/hostname etc/resolv.conf etc/munge/munge.key etc/init.d/* etc/systemd/system/*.wants
: >etc/machine-id
chroot . useradd --home-dir /home/user1 --shell /bin/bash user1
# The site needs no logins, device manager or NFS version 3, and each service costs much time under emulation.
systemctl=(chroot . systemctl --quiet)
"${systemctl[@]}" mask getty.target systemd-logind.service ldconfig.service systemd-{journal-catalog-update,update-done,sysusers}.service \
	systemd-{firstboot,machine-id-commit,random-seed,binfmt}.service modprobe@.service rpcbind.{service,socket} \
	rpc-{statd,statd-notify,gssd,svcgssd}.service nfs-idmapd.service auth-rpcgss-module.service \
	dev-{hugepages,mqueue}.mount sys-kernel-{debug,tracing,config}.mount sys-fs-fuse-connections.mount
rm usr/lib/systemd/system-generators/*
