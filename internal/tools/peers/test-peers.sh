#!/bin/sh
# make test-peers: run each workload of bench-peers briefly
# Prerequisites: clientsdk/js/node_modules
#
# It runs on rollcall and on the peers that are in PATH, and needs Node.js 20.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

if command -v centrifugo >/dev/null; then
	make internal/tools/peers/people/node_modules
fi

lint_js internal/tools/peers/people
"$GO" test -C internal/tools/peers ./...
