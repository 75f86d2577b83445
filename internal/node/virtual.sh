#!/bin/sh
# make virtual: whole nodes under faults, in virtual time
#
# They run for HOURS (100), and then take DRAWS (4000) actions of an operator, each with a fault.
# The histories must be linearizable.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

hours=${HOURS:-100}
draws=${DRAWS:-4000}
cpus=$(nproc)

# run_seeds TEST SEEDS divides the seeds among processes. A synctest bubble runs one goroutine
# at a time, so a process for each CPU is a fifth faster than one for all.
run_seeds() {
	processes=$((cpus < $2 ? cpus : $2))
	pids=
	for i in $(seq "$processes"); do
		first=$((1 + (i - 1) * $2 / processes))
		last=$((i * $2 / processes))
		ROLLCALL_STORM_SEEDS=$first-$last "$program" -test.run "^$1\$" -test.v -test.timeout 60m &
		pids="$pids $!"
	done

	status=0
	for pid in $pids; do
		wait "$pid" || status=1
	done
	return $status
}

program=$PWD/dist/node.test
"$GO" test $COUNTERS -c -o dist/node.test ./internal/node

cd internal/node
export TMPDIR="$SCRATCH" GOGC=400 GOMAXPROCS=1
run_seeds TestVirtualHours $(((hours + 1) / 2))
run_seeds TestRoutineUnderFaults $(((draws + 19) / 20))
run_seeds TestVotesOfAbsentNodesUnderFaults $(((draws + 79) / 80))
