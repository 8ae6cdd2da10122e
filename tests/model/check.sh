#!/bin/bash
# Checks the models in this directory with Spin. See docs/internals/safety.md.
#
#   check.sh          runs all checks, in two simultaneous parts
#   check.sh MODEL    checks protocol, hierarchy, lives, founders or reform, and requires that its switches are caught
#   check.sh top      searches all states of protocol.pml for a top level with four slots
#   check.sh SWITCH   prints a shortest counterexample for one switch
#   check.sh split    prints the split brain of four nodes that ProposeWithoutOwnQuorum allows
set -euo pipefail

source=$(cd "$(dirname "$0")" && pwd)
self=$source/check.sh
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cp "$source"/*.pml "$scratch"
cd "$scratch"

# verify builds a verifier with the array definitions, runs it, and leaves its output in the file report.
verify() { # arguments: the compiler's flags
	rm -f "$model.pml.trail"
	spin "${definitions[@]}" -a "$model.pml"
	gcc "$@" -w -DSAFETY -DNOREDUCE -DMEMLIM=4096 -o pan pan.c
	nice ./pan -n -m2000000 -w23 >report || true
}

print_counterexample() { spin "${definitions[@]}" -T -t "$model.pml" | sed -n '1,/^[GV][0-9]:/p'; }

fail() {
	cat report
	echo "model: $1" >&2
	exit 1
}

# prove requires a complete search without a violation. Spin also reports 0 errors if it runs out of depth or memory.
prove() { # arguments: the model's definitions
	definitions=("$@")
	verify "${optimization:--O2}"
	if [[ -e $model.pml.trail ]]; then
		print_counterexample | tail -n 100
		fail "the search of $model.pml $* found a violation"
	fi
	if ! grep -q 'errors: 0$' report || grep -qE 'too small|not completed|out of memory' report; then
		fail "the search of $model.pml $* is incomplete"
	fi
	echo "safe    $model${1:+ $*}: $(awk '/states, stored/ { print $1 }' report) states"
}

# switches prints each switch of the model with a guarantee that it must violate, once for each such guarantee.
# If the switch needs a variant of the model, the definition of that variant follows.
switches() {
	sed -nE 's|^\s+(\w+), +// ([GV0-9 ]+)( in (\w+))?:.*|\1 -D\4 \2|p' "$model.pml" |
		awk '{ for (i = 3; i <= NF; i++) print $1, $i, ($2 == "-D" ? "" : $2) }'
}

# catch requires that a switch violates a guarantee.
catch() { # arguments: the switch, the guarantee, then further definitions
	definitions=(-DSWITCH="$1" -DCHECK="$2" "${@:3}")
	verify -O0 "${order[@]}"
	grep -q 'assertion violated 0 ' report || fail "the switch $1 does not violate $2"
	echo "caught  $model $1${3:+ ${*:3}}: $2 is violated"
}

# small holds, by model, the definitions of the smallest size at which all of its switches are caught.
declare -A small=([protocol]=-DNODES=3 [hierarchy]=-DVIEWS=2 [lives]='' [founders]='' [reform]=-DVIEWS=2)

# catch_split requires a split brain of four nodes that needs no lost register. Node 3 joins {0, 1, 2}, and node 0 is
# removed, so the views are the sets 7, 15 and 14.
catch_split() {
	catch ProposeWithoutOwnQuorum G3 -DNODES=4 -DLOST=0 -DFIRST_VIEWS=$((1 << 7)) -DNEXT_VIEWS=$((1 << 15 | 1 << 14))
}

check() { # arguments: the models
	for model; do
		case $model in
		protocol) prove -DNODES=4 -DFOUNDERS=0; prove -DNODES=3 -DFOUNDERS=1 -DKEEP=1; catch_split ;;
		hierarchy) prove; prove -DHOSTS=3 -DVIEWS=2 ;;
		lives)
			prove; prove -DCOPIES; prove -DREPLACE; prove -DGROW
			optimization=-O0 prove -DONE_HEAD; optimization=-O0 prove -DTWO_HEADS
			;;
		founders) prove; optimization=-O0 prove -DTERMS=2 ;;
		*) prove ;;
		esac
		switches | while read -r name guarantee variant; do
			catch "$name" "$guarantee" ${small[$model]} $variant
		done
	done
}

# explain prints a counterexample for a switch.
explain() {
	for model in "${!small[@]}"; do
		if read -r name guarantee variant < <(switches | grep "^$1 "); then
			catch "$name" "$guarantee" ${small[$model]} $variant
			print_counterexample
			return
		fi
	done
	echo "model: $1 is not a model, a switch, top or split" >&2
	exit 2
}

# A breadth-first search finds a shortest counterexample, but is slower. The pipeline carries no data. It runs both
# commands in the foreground, so that Ctrl-C ends both.
order=()
model=protocol
case ${1:-} in
'') { { "$self" top && "$self" lives; } >&3 | "$self" protocol hierarchy founders reform; } 3>&1 ;;
top) prove -DNODES=4 -DFOUNDERS=1 ;;
protocol | hierarchy | lives | founders | reform) check "$@" ;;
split) order=(-DBFS); catch_split; print_counterexample ;;
*) order=(-DBFS); explain "$1" ;;
esac
