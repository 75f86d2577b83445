#!/bin/sh
# make test-rest: the packages of test-all that test leaves out
#
# It takes the variables of test.sh.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

quick=$(list_packages $QUICK)
all=$(list_packages $SLOWEST ./...)
rest=$(echo "$all" | grep -vxF "$quick")

run_tests rest "$rest"
