#!/bin/sh
# make bench-thinlink: how long a backlog takes to each client
# Prerequisites: build clientsdk/js/node_modules
#
# It measures over 64 kbit/s and on loopback, needs what test-thinlink does, and takes four minutes.
# BENCH is a pattern, and TESTFLAGS go to go test.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

eval "set -- $TESTFLAGS"
TMPDIR=$SCRATCH "$GO" test -tags deploy -run '^$' -bench "$BENCH" -benchtime 1x "$@" ./tests/thinlink
