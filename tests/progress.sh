#!/bin/bash
# Usage: go test [-v] ... | tests/progress.sh LAYER
#
# Copies the output of go test, and reports at regular intervals that the layer is still running. With -v, the report
# includes the number of finished tests, and the output of a test appears only if that test fails or never ends.
set -euo pipefail
shopt -s extglob

layer=$1
interval=20 # seconds
SECONDS=0
due=$interval
finished=0
latest=            # the top-level test that finished last
current=           # the top-level test to which the next line belongs
declare -A held=() # the output of each unfinished top-level test

print_unfinished() {
	local name
	for name in "${!held[@]}"; do
		printf -- '--- UNFINISHED: %s\n%s' "$name" "${held[$name]}"
	done
	held=() current=
}

handle() {
	local name
	case $1 in
	'=== '[A-Z]*' '[A-Z]*)
		read -r _ _ name <<<"$1"
		current=${name%%/*}
		;;
	'--- '@(PASS|SKIP|FAIL)': '*)
		read -r _ _ latest _ <<<"$1"
		[[ $1 != '--- FAIL'* ]] || printf '%s\n%s' "$1" "${held[$latest]-}"
		unset 'held[$latest]'
		finished=$((finished + 1)) current=
		;;
	+(' ')'--- '@(PASS|SKIP)': '* | PASS | '?'*'[no test files]') ;;
	$'ok  \t'* | $'FAIL\t'*)
		print_unfinished
		printf '%s\n' "$1"
		;;
	*)
		if [[ -n $current ]]; then held[$current]+=$1$'\n'; else printf '%s\n' "$1"; fi
		;;
	esac
}

echo "== $layer"
while true; do
	# Poll for input, because a read with a timeout can end in the middle of a line.
	if read -r -t 0; then
		IFS= read -r line || break
		handle "$line"
	else
		sleep 0.5
	fi
	if ((SECONDS >= due)); then
		echo "== $layer: running for $SECONDS s${latest:+, $finished tests finished, most recently $latest}"
		due=$((SECONDS + interval))
	fi
done
[[ -z $line ]] || handle "$line"
print_unfinished
echo "== $layer took $SECONDS s"
