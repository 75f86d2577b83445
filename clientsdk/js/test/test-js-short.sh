#!/bin/sh
# make test-js-short: the JavaScript tests that depend most on the version of Node.js
# Prerequisites: build clientsdk/js/node_modules
#
# It uses the node in PATH, and runs no linter or compiler.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

TMPDIR=$SCRATCH node clientsdk/js/test/run.js --short
