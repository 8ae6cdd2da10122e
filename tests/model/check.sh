#!/bin/bash
# Checks the model in protocol.pml with Spin. See docs/internals/safety.md.
#
#   check.sh          runs the next two commands simultaneously
#   check.sh top      searches all states of the top level with four slots
#   check.sh rest     runs the smaller searches, and requires that every switch in switches.pml is caught
#   check.sh SWITCH   prints a shortest counterexample for one switch
#   check.sh split    prints the split brain of four nodes that ProposeWithoutOwnQuorum allows
set -euo pipefail

source=$(cd "$(dirname "$0")" && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cp "$source"/*.pml "$scratch"
cd "$scratch"

# verify builds a verifier with the array definitions, runs it, and leaves its output in the file report.
verify() { # arguments: the compiler's flags
	rm -f protocol.pml.trail
	spin "${definitions[@]}" -a protocol.pml
	gcc "$@" -w -DSAFETY -DNOREDUCE -DMEMLIM=4096 -o pan pan.c
	./pan -n -m2000000 -w23 >report || true
}

print_counterexample() { spin "${definitions[@]}" -T -t protocol.pml | sed -n '1,/^G[0-9]:/p'; }

fail() {
	cat report
	echo "model: $1" >&2
	exit 1
}

# prove requires a complete search without a violation. Spin also reports 0 errors if it runs out of depth or memory.
prove() { # arguments: the model's definitions
	definitions=("$@")
	verify -O2
	if [[ -e protocol.pml.trail ]]; then
		print_counterexample | tail -n 100
		fail "the search with $* found a violation"
	fi
	if ! grep -q 'errors: 0$' report || grep -qE 'too small|not completed|out of memory' report; then
		fail "the search with $* is incomplete"
	fi
	echo "safe    $*: $(awk '/states, stored/ { print $1 }' report) states"
}

# switches prints each switch with the guarantee that it must violate.
switches() { sed -nE 's|^\s+(\w+), +// (G[0-9]+):.*|\1 \2|p' switches.pml; }

# catch requires a violation of the guarantee that a switch names.
catch() { # arguments: the switch, then further definitions
	local name=$1 guarantee
	shift
	guarantee=$(switches | awk -v name="$name" '$1 == name { print $2 }')
	if [[ -z $guarantee ]]; then
		echo "model: $name is not top, rest, split or a switch in switches.pml" >&2
		exit 2
	fi
	definitions=(-DSWITCH="$name" -DCHECK="$guarantee" "$@")
	verify -O0 "${order[@]}"
	grep -q 'assertion violated 0 ' report || fail "the switch $name does not violate $guarantee"
	echo "caught  $name $*: $guarantee is violated"
}

# catch_split requires a split brain of four nodes that needs no lost register. Node 3 joins {0, 1, 2}, and node 0 is
# removed, so the views are the sets 7, 15 and 14.
catch_split() {
	catch ProposeWithoutOwnQuorum -DNODES=4 -DLOST=0 -DFIRST_VIEWS=$((1 << 7)) -DNEXT_VIEWS=$((1 << 15 | 1 << 14))
}

check_rest() {
	prove -DNODES=4 -DFOUNDERS=0
	prove -DNODES=3 -DFOUNDERS=1 -DKEEP=1
	for name in $(switches | cut -d ' ' -f 1); do
		catch "$name" -DNODES=3
	done
	catch_split
}

# A breadth-first search finds a shortest counterexample, but is slower. The pipeline carries no data. It runs both
# commands in the foreground, so that Ctrl-C ends both.
order=()
case ${1:-} in
'') { "$source/check.sh" top >&3 | "$source/check.sh" rest; } 3>&1 ;;
top) prove -DNODES=4 -DFOUNDERS=1 ;;
rest) check_rest ;;
split) order=(-DBFS); catch_split; print_counterexample ;;
*) order=(-DBFS); catch "$1" -DNODES=3; print_counterexample ;;
esac
