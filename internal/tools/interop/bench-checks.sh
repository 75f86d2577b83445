#!/bin/sh
# make bench-checks: CPU time and memory for 1,000 HTTP checks; GATUS=PATH
# Prerequisites: build
#
# An agent probes 1,000 URLs on loopback, each every 10 s. That needs Linux, and takes two minutes for
# each of ROUNDS (1). ROLLCALL_BIN measures another program than bin/rollcall. GATUS is a Gatus that gets
# the same URLs, which takes five more minutes: go install github.com/TwiN/gatus/v5@v5.38.0
set -eu
gatus=${GATUS:+$(realpath "$GATUS")}
export ROLLCALL_BIN="${ROLLCALL_BIN:+$(realpath "$ROLLCALL_BIN")}"
cd "$(dirname "$0")/../../.."
. tests/settings.sh

"$GO" test -C internal/tools/interop -run '^$' -bench '^BenchmarkChecks$' -benchtime 1x -count "${ROUNDS:-1}" -timeout 0 . -gatus "$gatus"
