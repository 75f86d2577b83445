#!/bin/sh
# make test-generated: generate clients from docs/openapi.yaml, and run them
# Prerequisites: build tests/guides/testdata/generated/node_modules
#
# It needs Node.js 20. The clients are in Go and TypeScript.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

TMPDIR=$SCRATCH "$GO" test -tags deploy -count 1 -run '^TestGenerated' ./tests/guides
