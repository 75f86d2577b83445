#!/bin/sh
# make fuzz: every fuzz target, for FUZZTIME (10s) each
#
# FUZZTIME may be a count, such as 3000x. FUZZJOBS (1) packages run at once.
# FUZZGUIDED=no saves compiling, and mutates blindly.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

export TMPDIR="$SCRATCH" GOGC=400

flags=-fuzz=.
[ "${FUZZGUIDED:-}" != no ] || flags=$COUNTERS

packages=$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n 1 dirname | sort -u)
echo "$packages" | xargs -P "${FUZZJOBS:-1}" -I PACKAGE .ci/fuzz PACKAGE "${FUZZTIME:-10s}" $flags
