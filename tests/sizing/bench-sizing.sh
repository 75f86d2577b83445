#!/bin/sh
# make bench-sizing: check the memory that docs/operating/cluster.md gives
#
# It checks each installation and record, and BENCH selects rows.
# It needs Linux and 15 GiB of free disk, and takes ten minutes.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test -run '^$' -bench "^BenchmarkSizing/$BENCH" -benchtime 1x -timeout 60m ./tests/sizing
