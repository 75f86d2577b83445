#!/bin/sh
# make test-recipes: the manual's servers behind its load balancers
# Prerequisites: build clientsdk/js/node_modules
#
# They go through deploys, crashes, outages and upgrades. It needs root, haproxy, nginx, traefik and Docker.
# FULL=1 runs every cell, RUN=ROW/CELL some, and FROM=RELEASE every upgrade from that release's manual.
# RECIPEJOBS (4) cells run at once. TESTFLAGS go to go test.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

# Users keep the files that they copied from a manual, so the recipes of a release are upgraded.
release=${FROM:-$RELEASED}
make "dist/rollcall-$release/rollcall"

cells=${RUN:-${FROM:+./^from_}}
export ROLLCALL_UPGRADE_FROM="$release" TMPDIR="$SCRATCH"

eval "set -- $TESTFLAGS"
"$GO" test -tags deploy -count 1 -parallel "${RECIPEJOBS:-4}" -timeout 60m -run "^TestRecipes${cells:+/$cells}" "$@" ./tests/recipes
