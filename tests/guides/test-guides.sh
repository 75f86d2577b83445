#!/bin/sh
# make test-guides: the code of the README and the guides
# Prerequisites: build clientsdk/js/node_modules
#
# It runs on a plain node and on a secured cluster, and needs Python, Node.js 20, curl, jq and dig.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

TMPDIR=$SCRATCH "$GO" test -tags deploy -count 1 -parallel 16 -run '^TestGuides' ./tests/guides
