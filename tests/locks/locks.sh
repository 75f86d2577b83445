#!/bin/sh
# make locks: 20 processes contend for a lock, under faults
# Prerequisites: clientsdk/js/node_modules
#
# They run for DURATION (2m), under the faults of SEED (1). It needs root, Python and Node.js 20.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test -tags e2e -count 1 -timeout 24h -v ./tests/locks -args -seed "$SEED" -duration "${DURATION:-2m}"
