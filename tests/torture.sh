#!/bin/sh
# make torture: the other platforms, and the long forms of all suites
# Prerequisites: build
#
# It needs root, and runs for hours. The suites take ROUNDS, SEEDS, MODELS, HOURS, DRAWS, QUIET, CUTS, SEED
# and FUZZTIME. Three runs of the nemesis last DURATION (30m) each.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

# .ci/run installs Consul, Compose and other programs into dist/tools.
PATH=$PATH:$PWD/dist/tools/bin
duration=${DURATION:-30m}

make dist PLATFORMS=all
make -o dist vulncheck
make test-modules FULL=1

make test-all FULL=1 TESTFLAGS='-shuffle on'
make flakes DURATION=
make race FULL=1
make sim incident-model
make virtual
make conditions
make planted
make failpoints

make e2e FULL=1
make test-timing FULL=1
make test-crowd
make test-survival FULL=1
make test-metered
make test-recipes test-dashboard test-presence test-python e2e-docker FULL=1
make test-kubernetes FULL=1
make test-oracle SEEDS=10
make powercut
make soak-limits
make locks

make nemesis SCENARIOS=pairs DURATION="$duration"
make nemesis SCENARIOS=routine DURATION="$duration" FROM="$RELEASED"
make nemesis SCENARIOS=routine DURATION="$duration" FROM="$RELEASED" SPARES=1 EDGES=1
make nemesis SCENARIOS=shrinks DURATION= NODES=5 DEAD_AFTER=5s

make benchmarks-once
make bench-sizing
make fuzz
