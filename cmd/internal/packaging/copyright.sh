#!/bin/bash
# Writes the copyright file of the packages: our own terms, and those of all that the commands are linked with, as its
# authors wrote them. Its arguments are the commands' directories.
set -euo pipefail
cd "$(dirname "$0")/../../.."
export GOARCH='' CGO_ENABLED=0 GOFLAGS=-mod=mod

cat <<'END'
Rollcall: which nodes are here? Membership service for HPC clusters.

Copyright: the authors of Rollcall
License: Apache-2.0

 Licensed under the Apache License, Version 2.0 (the "License"); you may not
 use these files except in compliance with the License. Unless required by
 applicable law or agreed to in writing, software distributed under the License
 is distributed on an "AS IS" BASIS, WITHOUT WARRANTIES OR CONDITIONS OF ANY
 KIND, either express or implied. The License is in the file Apache-2.0 beside
 this one; on Debian systems in /usr/share/common-licenses/Apache-2.0, too.

The programs for the kernel, which are in the commands: GPL-2.0-only or
BSD-2-Clause, at your choice.

The commands are linked with the works below, each under its own terms.
END

terms() { # name, file; the Apache License is told once
	printf '\n%s\n%s, %s\n\n' "$(printf '=%.0s' {1..78})" "$1" "$(basename "$2")"
	sed -E '/^ *Apache License\r?$/,/END OF TERMS AND CONDITIONS/c\Apache License, Version 2.0: see above.' "$2"
}

terms "The Go programming language, $(go env GOVERSION)" "$(go env GOROOT)/LICENSE"

# Parts of a module may have terms of their own: what counts is beside a package that is linked, or above it.
linked=$(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}} {{$.Dir}}{{end}}{{end}}' "$@" | sort -u)
declare -A told
while read -r module version root dir; do
	while :; do
		for file in "$dir"/*; do
			name=${file##*/}
			[[ -f $file && ${name,,} =~ ^(licen[cs]e|copying|notice|patents) && ${name##*.} != go && ! ${told[$file]-} ]] || continue
			terms "$module $version" "$file"
			told[$file]=yes told[$module]=yes
		done
		[[ $dir != "$root" ]] || break
		dir=${dir%/*}
	done
	[[ ${told[$module]-} ]] || {
		echo "$module $version has no licence" >&2
		exit 1
	}
done <<<"$linked"
