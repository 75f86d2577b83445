#!/bin/sh
# make e2e-docker: end-to-end tests of three containers
#
# It starts a private Docker engine if none is running. FULL=1 also builds the Dockerfile from source.
# TESTFLAGS go to go test.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

eval "set -- $TESTFLAGS"
MAKEFLAGS='' .ci/with-docker "$GO" test -tags e2e_docker -count 1 -timeout 10m "$@" ./tests/e2e
