#!/bin/sh
# make test-alerts: the alert rules and the Grafana dashboard's queries
# Prerequisites: build
#
# They run in real Prometheus and Alertmanager. SPEEDUP=1 keeps their durations.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

TMPDIR=$SCRATCH "$GO" test -tags deploy -count 1 -parallel 3 -timeout 30m -v ./tests/alerts ${SPEEDUP:+-args -speedup "$SPEEDUP"}
