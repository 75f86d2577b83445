#!/bin/sh
# make test-oracle: the same requests to Consul and to rollcall
# Prerequisites: build
#
# The requests come from SEEDS (10) seeds. It needs consul 1.7.3.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

TMPDIR=$SCRATCH "$GO" test -C internal/tools/interop/oracle -count 1 -parallel 2 -timeout 24h . ${SEEDS:+-seeds "$SEEDS"}
