#!/bin/sh
# make test-modules: go install, the SDK and the gRPC resolver from a git URL
#
# The URL is local, and the tests work outside the checkout.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test -tags deploy -count 1 ./tests/modules
