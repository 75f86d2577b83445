#!/bin/sh
# make test-thinlink: a backlog reaches each client over 64 kbit/s
# Prerequisites: build clientsdk/js/node_modules
#
# The clients connect directly and behind nginx. It needs Python, Node.js 20 and nginx. TESTFLAGS go to go test.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

lint_js tests/thinlink/testdata

eval "set -- $TESTFLAGS"
ROLLCALL_UPGRADE_FROM=$RELEASED TMPDIR=$SCRATCH "$GO" test -tags deploy -count 1 "$@" ./tests/thinlink
