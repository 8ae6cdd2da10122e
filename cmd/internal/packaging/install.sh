#!/bin/bash
# Installs the files that are listed in the file "files", or removes them if --remove is given.
# DESTDIR and PREFIX are as for `make install`. BINARIES (default: bin) is the directory that contains the commands.
set -euo pipefail
cd "$(dirname "$0")/../../.."

[[ $PREFIX =~ ^/[A-Za-z0-9/._+-]*$ ]] || {
	echo "PREFIX=$PREFIX: give an absolute path of letters, digits and ._+-" >&2
	exit 2
}

# each FUNCTION calls the function with the mode, source and target of every listed file.
each() {
	local mode from to
	while read -r mode from to; do
		[[ -n $mode && $mode != '#'* ]] || continue
		[[ $to = /* ]] || to=$PREFIX/$to
		[[ $from != bin/rollcall* ]] || from=${BINARIES:-bin}/${from#bin/}
		"$1" "$mode" "$from" "$DESTDIR$to"
	done <cmd/internal/packaging/files
}

# packaged FILE succeeds if an installed package owns the file.
packaged() {
	[[ -z $DESTDIR ]] && { dpkg-query -S "$1" || rpm -qf "$1"; } &>/dev/null
}

# changed SOURCE TARGET succeeds if the target is a configuration file that the operator has edited.
changed() {
	[[ $2 = "$DESTDIR"/etc/* && -e $2 ]] && ! cmp -s "$1" "$2" && echo "$2 was edited; keeping it"
}

# The manual is copied as a whole directory. It gets a list of its files, so that removing them spares any others.
manifest=.installed

# copied DIRECTORY prints the names in the directory's list, or nothing if it has no list.
copied() {
	[[ ! -f $1$manifest ]] || cat "$1$manifest"
}

put() {
	local file
	case $2:$3 in
	*/:*/)
		copied "$3" | while read -r file; do [[ -e $2$file ]] || delete "$3$file"; done
		[[ ! -d $3 ]] || find "$3" -mindepth 1 -type d -empty -delete
		# The list comes first, so that it also covers an installation that is interrupted.
		install -d "$3"
		find "$2" -type f -printf '%P\n' | sort >"$3$manifest.new"
		chmod "$1" "$3$manifest.new" && mv "$3$manifest.new" "$3$manifest"
		copied "$3" | while read -r file; do install -D -m "$1" "$2$file" "$3$file"; done
		;;
	*/) install -D -m "$1" -t "$3" $2 ;;
	*) changed "$2" "$3" || install -D -m "$1" "$2" "$3" ;;
	esac
	# Units contain the absolute paths of the commands.
	[[ $3 != */systemd/system/ ]] || sed -i -E "s|/usr/(s?bin/rollcall)|$PREFIX/\1|g" "$3${2##*/}"
}

remove() {
	local files
	case $2:$3 in
	*/:*/)
		[[ -d $3 ]] || return 0
		mapfile -t files < <(copied "$3")
		set -- "${files[@]/#/$3}" "$3$manifest"
		;;
	*/) set -- "$3"${2##*/} ;;
	*)
		if changed "$2" "$3"; then return; fi
		set -- "$3"
		;;
	esac
	delete "$@"
}

# delete FILE... removes the files, except for those of a package and other programs' man pages.
delete() {
	local file
	for file; do
		[[ -e $file ]] || continue
		[[ $file != */man/* ]] || grep -q '^\.TH "ROLLCALL.*" "Rollcall[ 0-9.]*" "Rollcall"$' "$file" || continue # Not our page.
		if packaged "$file"; then
			echo "$file belongs to a package; keeping it"
		else
			rm -f "$file"
		fi
	done
}

# run_hook PREFIX SCRIPT runs a package maintainer script for the files below a prefix, but only when installing into
# the running system.
run_hook() {
	case $DESTDIR$PREFIX in /usr | /usr/local) ROLLCALL_INSTALL_PREFIX=$1 "cmd/internal/packaging/$2" "${@:3}" ;; esac
}

case ${1-} in
'')
	each put
	run_hook "$PREFIX" installed.sh
	;;
--remove)
	# If a package is also installed below /usr, the node keeps running with the package's files.
	package=
	[[ $PREFIX = /usr ]] || ! packaged /usr/sbin/rollcalld || package=yes
	[[ $package ]] || run_hook "$PREFIX" removing.sh remove
	each remove
	for dir in "$DESTDIR$PREFIX"/share/{doc/rollcall,rollcall}; do
		[[ ! -d $dir ]] || find "$dir" \( -path '*/rollcall/__pycache__/__init__.*.pyc' -o -type d -empty \) -delete
	done
	if [[ $package ]]; then
		for unit in /etc/systemd/system/*.wants/rollcall{d,-slurm,-vmd}.service; do
			[[ ! -L $unit || -e $unit ]] || systemctl --quiet reenable "${unit##*/}"
		done
		run_hook /usr installed.sh
	else
		run_hook "$PREFIX" removed.sh remove
	fi
	;;
*)
	echo "usage: PREFIX=DIR DESTDIR=DIR $0 [--remove]" >&2
	exit 2
	;;
esac
