#!/bin/sh
# make test-survival: the table of every kind of holder, path and fault
# Prerequisites: build clientsdk/js/node_modules
#
# It needs Python, Node.js 20, nginx, haproxy, caddy and strace. FULL=1 runs all faults with twice the clients,
# and RUN=FAULT some of them. FROM=RELEASE takes that release's proxies. TESTFLAGS go to go test.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

export ROLLCALL_UPGRADE_FROM="${FROM:-}" TMPDIR="$SCRATCH"
[ -z "${RUN:-}" ] || export FULL=1

eval "set -- $TESTFLAGS"
"$GO" test -tags deploy -count 1 -timeout 30m -v -run "^TestRunningHoldersSurvive\$/(${RUN:-})" "$@" ./tests/conformance
