#!/bin/sh
# make test-kubernetes: the Helm chart and deploy/kubernetes in a real Kubernetes
# Prerequisites: build
#
# It also follows the chart's guide. It needs root, and the programs of .ci/run install.
# FULL=1 runs all scenarios, and RUN=NAME some. TESTFLAGS go to go test.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

PATH=$PWD/dist/tools/bin:$PATH
[ -z "${FULL:-}" ] || make "dist/rollcall-$RELEASED/rollcall"

export ROLLCALL_UPGRADE_FROM="$RELEASED" TMPDIR="$SCRATCH"
eval "set -- $TESTFLAGS"
"$GO" test -tags deploy -count 1 -parallel 3 -timeout 60m -run "${RUN:-}" "$@" ./tests/kubernetes
