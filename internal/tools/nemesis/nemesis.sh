#!/bin/sh
# make nemesis: inject faults into real processes under client load
# Prerequisites: build
#
# It needs root. SCENARIOS is a list such as kill,pause+delay,all,pairs,routine,shrinks.
# FROM=RELEASE upgrades from that release first. `bin/nemesis --help` explains the other variables below.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

old=${FROM:+dist/rollcall-$FROM/rollcall}
[ -z "$old" ] || make "$old"

"$GO" build -o bin/nemesis ./internal/tools/nemesis
bin/nemesis \
	${SEED:+--seed "$SEED"} \
	${SCENARIOS:+--scenarios "$SCENARIOS"} \
	${DURATION:+--duration "$DURATION"} \
	${NODES:+--nodes "$NODES"} \
	${DEAD_AFTER:+--dead-node-after "$DEAD_AFTER"} \
	${SPARES:+--spares "$SPARES"} \
	${EDGES:+--edges "$EDGES"} \
	${old:+--upgrade-from "$old"}
