#!/bin/sh
# make cover: coverage per package; fails below the floors in .ci/cover
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

make test-all test-grpc COVER=1 FULL=1
.ci/cover dist/main.cover dist/grpc.cover
