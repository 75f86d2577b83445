#!/bin/sh
# make test-presence: the chat example, the React hooks and the presence guide
# Prerequisites: build build-chat api/dashboard/browser/node_modules clientsdk/js/node_modules
#
# It needs what test-dashboard does, and python3-jwt and openssl.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

cd api/dashboard/browser
TMPDIR=$SCRATCH npm run -s test-presence
