#!/bin/sh
# make test-crowd: 12,000 people return after a restart and a follower's death
# Prerequisites: build clientsdk/js/node_modules
#
# The nodes also run on half a core each. It needs an idle machine, root and Node.js 20, and takes 20 minutes.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

export ROLLCALL_PEOPLE=12000 TMPDIR="$SCRATCH"
"$GO" test -tags e2e -count 1 -timeout 1h -v -run '^TestNobodyLeavesWhileACrowdReturns$' ./tests/e2e
