#!/bin/sh
# make bench-growth: how every request grows with ten times the state
#
# It measures time and memory, in under a minute.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

"$GO" test -run '^$' -bench '^BenchmarkGrowth$' -benchtime 1x ./api
