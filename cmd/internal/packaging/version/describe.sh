#!/bin/bash
# Prints one fact about this source tree, which may be a git checkout, an archive from `git archive`, or a plain copy:
#
#   version   the version that the commands show (see version.go)
#   package   the version of the .deb and the .rpm
#   time      the Unix time of the commit, or of the newest source file if the commit is unknown
set -euo pipefail
cd "$(dirname "$0")/../../../.."

number=$(sed -n 's/^const Number = "\(.*\)"$/\1/p' cmd/internal/packaging/version/version.go)
read -r time commit <cmd/internal/packaging/version/archived.txt
dirty=
# A rebase gives many commits the same time, so rank counts the commits of that second. Only a checkout knows it.
rank=1
if [[ $time =~ ^[0-9]+$ ]]; then
	: # The tree is an archive.
elif [[ -e .git ]] && read -r time commit < <(git log -1 --no-show-signature --format='%ct %H' 2>/dev/null); then
	rank=$(git rev-list --count --max-age="$time" HEAD)
	[[ -z $(git --no-optional-locks status --porcelain --untracked-files=no) ]] || dirty=dirty
else
	commit=
	time=$(find . -path ./bin -prune -o -type f -printf '%Ts\n' | sort -n | tail -n 1)
fi
date=$(date -u -d "@$time" +%Y%m%d%H%M%S)

case ${1-} in
version) echo "$number${commit:+-$date-g${commit:0:8}}${dirty:+-$dirty}" ;;
package)
	# The number needs three parts, because rpm ignores the difference between . and +, and would rank 0.5+DATE above 0.5.1.
	[[ $number = *.*.* ]] || number+=.0
	echo "$number+$date.$rank${commit:+.g${commit:0:8}}${dirty:+.$dirty}"
	;;
time) echo "$time" ;;
*)
	echo "usage: $0 version|package|time" >&2
	exit 2
	;;
esac
