#!/bin/sh
# make race-concurrent: the race detector on the tests that .ci/concurrent selects
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

selections=$(.ci/concurrent)
printf '%s\n' "$selections" | while read -r selection; do
	SHORT=1 RACED=$selection tests/race.sh </dev/null
done
