#!/bin/sh
# make benchmarks-once: run each Go benchmark once, to see that it works
#
# SHORT=1 leaves out the benchmarks that take seconds to set up.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

slow='MassDeath|Scans|WatchesBegin|FilteredQueries|RoomMessage|Overload|ListAt|ManyLeases|Sizing'

all=$(list_packages ./...)
packages=
for package in $all; do
	if grep -qs '^func Benchmark' "$package"/*_test.go; then
		packages="$packages $package"
	fi
done

export TMPDIR="$SCRATCH" GOGC=400
"$GO" test $COUNTERS -run '^$' -bench . -benchtime 1x -short ${SHORT:+-skip "$slow"} $packages
