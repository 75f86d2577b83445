#!/bin/sh
# make flakes: repeat tests beside busy loops; TESTS=, RUN=, DURATION=
#
# Each test gets an equal share of DURATION (45m), and runs at most ROUNDS (500) times, beside BUSY
# (one per CPU) busy loops. TESTS selects packages, RUN names and TAGS build tags. RACE=1 adds the race detector.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

export TMPDIR="$SCRATCH" GOGC=400 SKIP_TIMING="${SKIP_TIMING-1}"

eval "set -- ${TESTS:-./...}"
${RACE:+.ci/race} "$GO" run ./internal/tools/flakes \
	${DURATION:+-duration "$DURATION"} \
	${ROUNDS:+-rounds "$ROUNDS"} \
	${BUSY:+-busy "$BUSY"} \
	${TAGS:+-tags "$TAGS"} \
	${RUN:+-run "$RUN"} \
	"$@"
