#!/bin/sh
# make test: after each change: the core, and three real nodes
#
# TESTFLAGS go to go test, FULL=1 runs the long forms, and COVER=1 records coverage.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

run_tests quick "$QUICK"
echo 'The quick suite has passed. To test every package, run make test-all'
