#!/bin/sh
# make test-traced: the example docs/examples/traced, a module of its own
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test -C docs/examples/traced -count 1 .
