#!/bin/sh
# make test-all: before a commit: all tests that need only Go
#
# It takes the variables of test.sh.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

run_tests main "$SLOWEST ./..."
