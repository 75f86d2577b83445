#!/bin/sh
# make test-timing: the tests that bound real time, for an idle machine
# Prerequisites: build build-chat api/dashboard/browser/node_modules
#
# It needs root, Docker, strace, Node.js 20 and chromium.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

MAKEFLAGS='' .ci/with-docker .ci/timing

cd api/dashboard/browser
SKIP_TIMING='' TMPDIR=$SCRATCH npm run -s test-timing
