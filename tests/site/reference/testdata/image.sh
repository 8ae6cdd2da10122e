#!/bin/bash
# Usage: image.sh head|compute SYSTEM KERNEL GENERATED OUTPUT PACKAGE...
#
# Adds the site's files, the modules below the directory KERNEL, and the files in the directory GENERATED to a
# system from system.sh. The packages go into /root. OUTPUT becomes the head node's disk, or the compute nodes' image.
# That image is an initramfs that stays their root file system, and the first package is installed in it.
set -euo pipefail
role=$1 system=$2 kernel=$3 generated=$4 output=$5
shift 5
root=$output.root
trap 'rm -rf "$root"' EXIT

cp -a "$system" "$root"
cp -R "$(dirname "$0")"/files/. "$generated"/. "$root"
cp "$@" "$root/root"

release=$(ls "$kernel/lib/modules")
modules=$root/usr/lib/modules/$release
mkdir -p "$modules"
cp "$kernel/lib/modules/$release"/modules.{builtin,builtin.modinfo,order} "$modules"
modprobe --dirname "$kernel" --set-version "$release" --show-depends --ignore-install --all \
	virtio_pci virtio_console igb bonding nfsv4 nfsd veth sch_tbf sch_ingress cls_bpf |
	awk '$1 == "insmod" { print $2 }' | sort -u | xargs cp -t "$modules"
unxz "$modules"/*.xz
depmod --basedir "$root" "$release"

chroot "$root" systemctl --quiet enable guest site-network
if [[ $role = head ]]; then
	chroot "$root" sh -c 'install -d -o user1 -g user1 /home/user1; mkdir -m 700 /srv/overlays; systemctl --quiet enable nfs-server'
	mke2fs -q -t ext4 -E lazy_itable_init=0 -d "$root" "$output" 1G
	exit
fi

chroot "$root" sh -ec 'dpkg -i "$0"; rm "$0"; systemctl --quiet enable site-provision munge slurmd rollcalld' "/root/${1##*/}"
if find "$root/etc" -name '*.key' | grep .; then
	echo "the image contains a key" >&2
	exit 1
fi
ln -s sbin/init "$root/init"
(cd "$root" && find . | cpio --create --format=newc --quiet) >"$output"
