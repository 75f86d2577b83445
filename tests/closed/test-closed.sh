#!/bin/sh
# make test-closed: each documented start, tried from another network namespace
# Prerequisites: build
#
# It starts nodes and agents, and needs root, Helm, Compose v2, iptables and nginx. TESTFLAGS go to go test.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

PATH=$PWD/dist/tools/bin:$PATH

eval "set -- $TESTFLAGS"
TMPDIR=$SCRATCH "$GO" test -tags deploy -count 1 -parallel 6 "$@" ./tests/closed
