#!/bin/bash
# Usage: archive.sh BINARIES DIRECTORY
#
# Writes an archive with all that `rollcall run --private` and a job's programs need. It works from any directory, and
# needs no installation. The commands in BINARIES must have been built for GOARCH. The build is reproducible.
set -euo pipefail
binaries=$(realpath "$1") packages=$(realpath "$2")
cd "$(dirname "$0")/../../.."

staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
root=$staging/rollcall
install -D -m 0755 -t "$root/bin" "$binaries"/{rollcall,rollcalld}
install -D -m 0644 -t "$root/python/rollcall" view/python/rollcall/{*.py,py.typed}
install -D -m 0644 -t "$root/include" view/c/rollcall.h
install -m 0644 -t "$root" LICENSE bin/manual/copyright

describe=cmd/internal/packaging/version/describe.sh
rm -f "$packages"/rollcall-*.tar.gz
tar -C "$staging" --sort=name --mtime="@$($describe time)" --owner=0 --group=0 --numeric-owner --mode=go-w,a+rX -c rollcall |
	gzip -9n >"$packages/rollcall-$($describe package)-linux-$(go env GOARCH).tar.gz"
