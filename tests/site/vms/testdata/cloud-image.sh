#!/bin/bash
# Usage: cloud-image.sh PACKAGE DIRECTORY
#
# Builds Debian 12 with cloud-init and Rollcall's package, and writes debian.img, vmlinuz and initrd.img into the
# directory. The image has no boot loader, because installing one would need a loop device.
set -euo pipefail

root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"
mmdebstrap --quiet --mode=root --variant=minbase \
	--include=linux-image-cloud-amd64,systemd-sysv,udev,cloud-init,ifupdown,iproute2,openssh-server,sudo \
	--customize-hook="upload '$1' /rollcall.deb" --customize-hook='chroot "$1" dpkg -i /rollcall.deb >/dev/null' \
	bookworm "$root"
rm "$root"/rollcall.deb "$root"/etc/ssh/ssh_host_*
install -m 644 "$root"/boot/vmlinuz-* "$2/vmlinuz"
install -m 644 "$root"/boot/initrd.img-* "$2/initrd.img"
mkfs.ext4 -q -d "$root" "$2/debian.img" 1G
chmod 644 "$2/debian.img"
