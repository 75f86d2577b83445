#!/bin/sh
# make race-build: compile the tests of race-concurrent
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

packages=$(.ci/concurrent | grep -oE '\./\S+')
.ci/race "$GO" list -export -test -f '{{""}}' $packages
