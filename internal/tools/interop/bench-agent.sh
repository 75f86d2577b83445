#!/bin/sh
# make bench-agent: memory and CPU time of an agent with 100 HTTP checks
# Prerequisites: build
#
# It also measures beside 5,000 instances, needs Linux, and takes two minutes.
# PACKAGED=1 uses the flags of the packages, and DNS.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

"$GO" test -C internal/tools/interop -run '^$' -bench '^BenchmarkAgent$' -benchtime 1x . ${PACKAGED:+-packaged}
