#!/bin/sh
# make soak-limits: a chat, a fleet and unread mail with little disk and memory
#
# Four setups run for DURATION (10m) each, and RUN=NAME picks one. It needs root, loop devices and cgroups.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

export ROLLCALL_SOAK="${DURATION:-10m}"
"$GO" test -tags e2e -count 1 -timeout 24h -v -run "^TestSoakWithinLimits\$/${RUN:-}" ./tests/e2e
