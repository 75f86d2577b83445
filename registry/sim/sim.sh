#!/bin/sh
# make sim: the deterministic simulator, for SEEDS (100000) seeds
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test $COUNTERS -count 1 -timeout 60m ./registry/sim -run '^TestSeeds$' -args -seeds "${SEEDS:-100000}"
