#!/bin/sh
# make race: the race detector; RACED= selects packages
#
# It needs a C compiler. SHORT=1 runs fewer repetitions.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

export TMPDIR="$SCRATCH" GOGC=400 SKIP_TIMING="${SKIP_TIMING-1}"

eval "set -- ${RACED-./...}"
.ci/race "$GO" test -vet=off -timeout 30m ${SHORT:+-short} "$@"
