#!/bin/bash
# Prints the copyright file of the packages, with Rollcall's license and the verbatim licenses of all linked modules.
# The arguments are the directories of the commands.
set -euo pipefail
cd "$(dirname "$0")/../../.."
export GOARCH='' CGO_ENABLED=0 GOFLAGS=-mod=mod

cat <<'END'
Rollcall: a membership service for HPC clusters.

Copyright: the authors of Rollcall
License: Apache-2.0

 Licensed under the Apache License, Version 2.0 (the "License"); you may not
 use these files except in compliance with the License. Unless required by
 applicable law or agreed to in writing, software distributed under the License
 is distributed on an "AS IS" BASIS, WITHOUT WARRANTIES OR CONDITIONS OF ANY
 KIND, either express or implied. The License is in the file Apache-2.0 next to
 this one, and on Debian systems also in /usr/share/common-licenses/Apache-2.0.

The BPF programs that are embedded in the commands are licensed under
GPL-2.0-only or BSD-2-Clause, at your choice.

The commands are linked with the works below, each under its own terms.
END

# terms NAME FILE prints a license. The text of the Apache License is replaced by a reference.
terms() {
	printf '\n%s\n%s, %s\n\n' "$(printf '=%.0s' {1..78})" "$1" "$(basename "$2")"
	sed -E '/^ *Apache License\r?$/,/END OF TERMS AND CONDITIONS/c\Apache License, Version 2.0: see above.' "$2"
}

terms "The Go programming language, $(go env GOVERSION)" "$(go env GOROOT)/LICENSE"

# Parts of a module may have their own license, so search each linked package's directory and its parents.
linked=$(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}} {{$.Dir}}{{end}}{{end}}' "$@" | sort -u)
declare -A printed
while read -r module version root dir; do
	while :; do
		for file in "$dir"/*; do
			name=${file##*/}
			[[ -f $file && ${name,,} =~ ^(licen[cs]e|copying|notice|patents) && ${name##*.} != go && ! ${printed[$file]-} ]] || continue
			terms "$module $version" "$file"
			printed[$file]=yes printed[$module]=yes
		done
		[[ $dir != "$root" ]] || break
		dir=${dir%/*}
	done
	[[ ${printed[$module]-} ]] || {
		echo "$module $version has no license" >&2
		exit 1
	}
done <<<"$linked"
