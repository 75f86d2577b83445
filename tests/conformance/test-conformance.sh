#!/bin/sh
# make test-conformance: all three clients under the same faults and endings
# Prerequisites: build clientsdk/js/node_modules dist/endings
#
# It needs Python, Node.js 20 and micromamba. TESTFLAGS go to go test.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

lint_js tests/conformance/testdata tests/e2e/testdata tests/locks/testdata

eval "set -- $TESTFLAGS"
TMPDIR=$SCRATCH "$GO" test -tags deploy -count 1 -skip '^TestRunningHoldersSurvive$' "$@" ./tests/conformance
