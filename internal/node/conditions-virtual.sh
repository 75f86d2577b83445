#!/bin/sh
# make conditions-virtual: the part of conditions that runs in virtual time
#
# It runs from SEED (1), and for QUIET (1h) without faults. TESTFLAGS go to the test binary.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test $COUNTERS -c -o dist/node.test ./internal/node

# One process for each half of the matrix is faster than one for both, see virtual.sh.
export TMPDIR="$SCRATCH" GOGC=400 GOMAXPROCS=1
eval "set -- $TESTFLAGS"
printf '%s\n' true false | xargs -P 2 -I PAUSES dist/node.test -test.timeout 2h "$@" \
	-test.run '^TestConditions$/pauses=PAUSES' -conditions -conditions-seed "$SEED" -quiet "${QUIET:-1h}"
