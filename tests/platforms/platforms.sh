#!/bin/sh
# make platforms: type-check the program and the SDK for every platform
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test -tags deploy -count 1 -timeout 90m ./tests/platforms
