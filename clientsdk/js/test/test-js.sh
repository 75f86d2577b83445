#!/bin/sh
# make test-js: lint, pack and test the JavaScript client
# Prerequisites: build clientsdk/js/node_modules
#
# It tests the tarball against real nodes, and needs Node.js 20.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

TMPDIR=$SCRATCH node clientsdk/js/test/run.js
