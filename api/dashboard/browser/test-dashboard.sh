#!/bin/sh
# make test-dashboard: the dashboard's types, then Chromium against real nodes
# Prerequisites: build build-backdate api/dashboard/browser/node_modules
#
# It needs Node.js 20, and chromium unless CHROMIUM names the browser.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

cd api/dashboard/browser
npm run -s types
TMPDIR=$SCRATCH npm -s test
