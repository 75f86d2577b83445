#!/bin/sh
# make bench-leases: 10,000 leases in one Go client
#
# It measures CPU time against a Gateway, and memory. No lease may be lost on a busy machine or with the leader.
# It needs Linux, and takes six minutes.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

TMPDIR=$SCRATCH "$GO" test -run '^$' -bench '^BenchmarkManyLeases' -benchtime 1x -timeout 20m ./tests/burst
