#!/bin/sh
# make conditions: default settings across regions, on slow disks, under pauses
# Prerequisites: conditions-virtual
#
# After conditions-virtual, it runs real processes, E2EJOBS (4) tests at once.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test -tags e2e -count 1 -parallel "$E2EJOBS" -timeout 20m -run '^TestConditions' ./tests/e2e
