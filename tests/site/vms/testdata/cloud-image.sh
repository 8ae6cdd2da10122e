#!/bin/bash
# Usage: cloud-image.sh PACKAGE IMAGE
#
# Builds a qcow2 image of Debian 12 with a BIOS boot loader, cloud-init and Rollcall's package. The boot loader is
# SYSLINUX on a partition of its own, because installing GRUB would need a loop device.
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
chmod 755 "$work"
root=$work/root disk=$work/disk
mmdebstrap --quiet --mode=root --variant=minbase \
	--include=linux-image-cloud-amd64,systemd-sysv,udev,cloud-init,ifupdown,iproute2,openssh-server,sudo \
	--customize-hook="upload '$1' /tmp/rollcall.deb" --customize-hook='chroot "$1" dpkg -i /tmp/rollcall.deb >/dev/null' \
	bookworm "$root"
rm "$root"/etc/ssh/ssh_host_*

truncate -s 1G "$disk"
printf '1MiB,127MiB,e,*\n128MiB\n' | sfdisk --quiet "$disk"
dd if=/usr/lib/syslinux/mbr/mbr.bin of="$disk" conv=notrunc status=none
boot=(-i "$disk@@1M")
mformat "${boot[@]}" -T $((127 * 2048)) -h 64 -s 32 -H 2048 ::
mcopy "${boot[@]}" "$root"/boot/vmlinuz-* ::vmlinuz
mcopy "${boot[@]}" "$root"/boot/initrd.img-* ::initrd
echo 'default vmlinuz initrd=initrd root=/dev/vda2 rw console=ttyS0' | mcopy "${boot[@]}" - ::syslinux.cfg
syslinux --install --offset $((1 << 20)) "$disk"
mkfs.ext4 -q -E offset=$((128 << 20)) -d "$root" "$disk" 896M
qemu-img convert -O qcow2 "$disk" "$2"
chmod 644 "$2"
