#!/bin/sh
# make planted: plant one bug after another; a test must catch each
#
# The tests are the simulator, the histories and the lock test. SHORT=1 plants a few bugs, and BUG=NAME one.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

bugs=all
[ -z "${SHORT:-}" ] || bugs=few

export TMPDIR="$SCRATCH" ROLLCALL_PLANTED="${BUG:-$bugs}"
"$GO" test -tags e2e -count 1 -timeout 2h -v -run '^TestPlantedBugsAreCaught$' ./internal/tools/planted ./tests/locks
