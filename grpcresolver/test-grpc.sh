#!/bin/sh
# make test-grpc: the gRPC resolver, with grpc-go against real nodes
#
# COVER=1 records coverage.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

mkdir -p dist
"$GO" test -C grpcresolver -count 1 ${COVER:+"-coverprofile=$PWD/dist/grpc.cover"} ./...
