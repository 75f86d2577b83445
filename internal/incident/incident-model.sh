#!/bin/sh
# make incident-model: incidents, messages, metrics and the overview against a model
#
# It also generates crash loops and timelines, all for MODELS (200) seeds.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test $COUNTERS -count 1 -timeout 60m ./internal/incident \
	-run '^(TestModel|TestCrashLoops|TestProperty.*)$' -args -seeds "${MODELS:-200}"
