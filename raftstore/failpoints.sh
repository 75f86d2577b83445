#!/bin/sh
# make failpoints: kill the process at every named failpoint of the storage
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

packages=$(list_tagged failpoint '*_test.go')
"$GO" test -tags failpoint -count 1 -timeout 10m \
	-run '^(TestFailpoints|TestFailuresAreRead|TestVersionTellsOfFailpoints)$' $packages
