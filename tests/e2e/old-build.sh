#!/bin/sh
# make old-build: the programs of the last release, for the tests of upgrades
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

make "dist/rollcall-$RELEASED/rollcall" "dist/rollcall-$RELEASED/sdkclients"
