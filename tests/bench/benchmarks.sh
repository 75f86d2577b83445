#!/bin/sh
# make benchmarks: the Go benchmarks of every hot path, into a file
#
# The file is BENCHMARKS (dist/benchmarks.txt). BENCH is a pattern. Each benchmark runs COUNT (6) times
# for BENCHTIME (200ms).
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

results=${BENCHMARKS:-dist/benchmarks.txt}
mkdir -p "$(dirname "$results")"

if ! "$GO" test -run '^$' -bench "$BENCH" -skip Sizing -count "${COUNT:-6}" -benchtime "${BENCHTIME:-200ms}" \
	-p 1 -timeout 120m ./... >"$results"; then
	cat "$results"
	exit 1
fi
echo "The results are in $results; make benchstat OLD=… NEW=… compares two such files."
