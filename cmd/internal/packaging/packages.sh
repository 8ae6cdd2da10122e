#!/bin/bash
# Builds a .deb and an .rpm with the files that `make install` would install, and an archive for users who cannot
# install anything (see archive.sh). The build is reproducible.
# DEBFULLNAME and DEBEMAIL name the maintainer. The commands are taken from BINARIES (default: bin) and must have been
# built for GOARCH. The packages are written to BINARIES/packages.
set -euo pipefail
cd "$(dirname "$0")/../../.."

nfpm=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1 # It needs Go 1.27.4.

VERSION=$(cmd/internal/packaging/version/describe.sh package)
SOURCE_DATE_EPOCH=$(cmd/internal/packaging/version/describe.sh time)
ARCH=$(go env GOARCH)
MAINTAINER="${DEBFULLNAME:-Rollcall maintainers} <${DEBEMAIL:-rollcall@example.org}>"
export VERSION SOURCE_DATE_EPOCH ARCH MAINTAINER

packages=${BINARIES:-bin}/packages
out=bin/staging
rm -rf $out
rm -f "$packages"/rollcall_*.deb "$packages"/rollcall-*.rpm
mkdir -p "$packages"
DESTDIR=$out/root PREFIX=/usr cmd/internal/packaging/install.sh
find $out/root -name .installed -delete # The package manager keeps its own list.
find $out/root/usr/share/man -type f -exec gzip -9n {} +
find $out/root -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
mv $out/root/usr/share/doc/rollcall $out/doc
rmdir $out/root/usr/share/doc

# The changelog lists the newest commits, if the tree is a git checkout.
{
	echo "- semver: $VERSION"
	echo "  date: $(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)"
	echo "  packager: $MAINTAINER"
	echo "  deb: { urgency: medium, distributions: [unstable] }"
	echo "  changes:"
	if [[ -e .git ]]; then
		git log -30 -z --format='%w(74,0,4)%s' | sed -z 's/[\"]/\\&/g; s/\n/\\n/g; s/.*/    - note: "&"/' | tr '\0' '\n'
	else
		echo "    - note: Build from a source archive."
	fi
} >$out/changelog.yaml

# `rpm -qd` lists only files that are individually marked as documentation. `rpm -e` removes only directories that the
# package lists.
{
	cat cmd/internal/packaging/nfpm.yaml
	find $out/doc -type d -printf '  - { dst: /usr/share/doc/rollcall/%P, type: dir, packager: rpm, file_info: { mode: 0755 } }\n' | sort
	find $out/doc -type f -printf '  - { src: %p, dst: /usr/share/doc/rollcall/%P, type: doc, packager: rpm }\n' | sort
} >$out/nfpm.yaml

for format in deb rpm; do
	GOARCH='' go run $nfpm package --config $out/nfpm.yaml --packager $format --target "$packages/"
done
rm -r $out
cmd/internal/packaging/archive.sh "${BINARIES:-bin}" "$packages"
