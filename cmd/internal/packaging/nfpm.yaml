# The template for packages.sh, which sets the variables and adds the files below share/doc to the contents.
name: rollcall
version: ${VERSION}
release: 1
arch: ${ARCH}
section: admin
maintainer: ${MAINTAINER}
description: |-
  Membership service for HPC clusters
  Rollcall detects failed nodes and gives every node the same list of members.
  Heartbeats are answered in the kernel by eBPF programs.
license: Apache-2.0
changelog: bin/staging/changelog.yaml
rpm:
  buildhost: localhost # A fixed name keeps the packages reproducible.
overrides:
  rpm:
    depends: [/bin/sh, coreutils, grep, sed, systemd] # The scripts and the units need these.
scripts:
  postinstall: cmd/internal/packaging/installed.sh
  preremove: cmd/internal/packaging/removing.sh
  postremove: cmd/internal/packaging/removed.sh
contents:
  - { src: bin/staging/root/usr, dst: /usr, type: tree }
  - { src: bin/staging/root/etc/clustershell/groups.conf.d/*, dst: /etc/clustershell/groups.conf.d/, type: config|noreplace }
  - { dst: /etc/clustershell, type: dir, packager: rpm, file_info: { mode: 0755 } }
  - { dst: /etc/clustershell/groups.conf.d, type: dir, packager: rpm, file_info: { mode: 0755 } }
  - { src: cmd/internal/packaging/lintian-overrides, dst: /usr/share/lintian/overrides/rollcall, packager: deb, file_info: { mode: 0644 } }
  - { src: ../../../share/rollcall/python/rollcall, dst: /usr/lib/python3/dist-packages/rollcall, type: symlink, packager: deb }
  - { src: bin/staging/doc, dst: /usr/share/doc/rollcall, type: tree, packager: deb }
