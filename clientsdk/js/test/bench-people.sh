#!/bin/sh
# make bench-people: bytes and delay of a room's people in the JavaScript client
# Prerequisites: build clientsdk/js/node_modules
#
# It also measures on a thin link, and takes a minute.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

node clientsdk/js/test/bench.js
