#!/usr/bin/env bash
# Whole nodes under faults: virtual BINARY TEST SEEDS, with the tests of package node built.
# What happens in a bubble happens one after the other, so that a process for each
# processor is a fifth faster than one for all.
set -euo pipefail

test=$(realpath "$1") name=$2 seeds=$3 n=$(nproc)
n=$((n < seeds ? n : seeds))
cd internal/node
export GOGC=400 GOMAXPROCS=1
pids=()
for ((i = 0; i < n; i++)); do
	ROLLCALL_STORM_SEEDS=$((1 + i * seeds / n))-$(((i + 1) * seeds / n)) \
		"$test" -test.run "^$name\$" -test.v -test.timeout 60m &
	pids+=($!)
done
failed=0
for pid in "${pids[@]}"; do
	wait "$pid" || failed=1
done
exit "$failed"
