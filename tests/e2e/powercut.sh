#!/bin/sh
# make powercut: cut the power of one, two and three nodes
#
# It makes CUTS (100) cuts from SEED (1), and needs root and loop devices.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

export ROLLCALL_POWERCUTS="${CUTS-100}" ROLLCALL_POWERCUT_SEED="$SEED"
"$GO" test -tags e2e -count 1 -timeout 24h -v -run '^TestPowerCut' ./tests/e2e
