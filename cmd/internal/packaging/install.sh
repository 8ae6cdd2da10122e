#!/bin/bash
# Installs the files that are listed beside this script, or with --remove takes away what it installed.
# DESTDIR and PREFIX are those of `make install`. BINARIES (bin) is the directory that has the commands.
set -euo pipefail
cd "$(dirname "$0")/../../.."

[[ $PREFIX =~ ^/[A-Za-z0-9/._+-]*$ ]] || {
	echo "PREFIX=$PREFIX: give an absolute path of letters, digits and ._+-" >&2
	exit 2
}

each() { # calls $1 with mode, source and target of every line
	local mode from to
	while read -r mode from to; do
		[[ -n $mode && $mode != '#'* ]] || continue
		[[ $to = /* ]] || to=$PREFIX/$to
		[[ $from != bin/rollcall* ]] || from=${BINARIES:-bin}/${from#bin/}
		"$1" "$mode" "$from" "$DESTDIR$to"
	done <cmd/internal/packaging/files
}

packaged() { # is of a package that this host has
	[[ -z $DESTDIR ]] && { dpkg-query -S "$1" || rpm -qf "$1"; } &>/dev/null
}

changed() { # is a configuration that differs from ours
	[[ $2 = "$DESTDIR"/etc/* && -e $2 ]] && ! cmp -s "$1" "$2" && echo "$2 was changed, and stays as it is"
}

put() {
	local file
	case $2:$3 in
	*/:*/) find "$2" -type f -printf '%P\n' | while read -r file; do install -D -m "$1" "$2$file" "$3$file"; done ;;
	*/) install -D -m "$1" -t "$3" $2 ;;
	*) changed "$2" "$3" || install -D -m "$1" "$2" "$3" ;;
	esac
	# Units name commands by their whole path.
	[[ $3 != */systemd/system/ ]] || sed -i -E "s|/usr/(s?bin/rollcall)|$PREFIX/\1|g" "$3${2##*/}"
}

remove() {
	local file files
	case $2:$3 in
	*/:*/)
		[[ -d $3 ]] || return 0
		mapfile -t files < <(find "$3" -type f)
		set -- "${files[@]}"
		;;
	*/) set -- "$3"${2##*/} ;;
	*)
		if changed "$2" "$3"; then return; fi
		set -- "$3"
		;;
	esac
	for file; do
		[[ -e $file ]] || continue
		[[ $file != */man/* ]] || grep -q '^\.TH "ROLLCALL.*" "Rollcall" "Rollcall"$' "$file" || continue # another's page
		if packaged "$file"; then
			echo "$file is of a package, and stays"
		else
			rm -f "$file"
		fi
	done
}

# On this host itself, do what packages do besides.
here() {
	case $DESTDIR$PREFIX in /usr | /usr/local) PREFIX=${prefix-$PREFIX} "cmd/internal/packaging/$@" ;; esac
}

case ${1-} in
'')
	each put
	here installed.sh
	;;
--remove)
	# With a package below /usr as well the node goes on, with what that has.
	package=
	[[ $PREFIX = /usr ]] || ! packaged /usr/sbin/rollcalld || package=yes
	[[ $package ]] || here removing.sh remove
	each remove
	[[ ! -d $DESTDIR$PREFIX/share/doc/rollcall ]] || find "$DESTDIR$PREFIX/share/doc/rollcall" -type d -empty -delete
	if [[ $package ]]; then
		for unit in /etc/systemd/system/*.wants/rollcall{d,-slurm,-vmd}.service; do
			[[ ! -L $unit || -e $unit ]] || systemctl --quiet reenable "${unit##*/}"
		done
		prefix=/usr here installed.sh
	else
		here removed.sh remove
	fi
	;;
*)
	echo "usage: PREFIX=DIR DESTDIR=DIR $0 [--remove]" >&2
	exit 2
	;;
esac
