#!/bin/sh
# make e2e: real processes: crashes, pauses, disk faults, upgrades
#
# E2EJOBS (4) tests run at once. TESTFLAGS go to go test, and FULL=1 runs the long forms.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

export SKIP_TIMING="${SKIP_TIMING-1}"

eval "set -- $TESTFLAGS"
"$GO" test -tags e2e -count 1 -p 1 -parallel "$E2EJOBS" -timeout 20m "$@" ./tests/e2e ./tests/locks
