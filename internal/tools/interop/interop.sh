#!/bin/sh
# make interop: test-consul, test-grpc, consul-template and Traefik
# Prerequisites: build
#
# The clients go through failovers, and it prints their delays.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

(
	use_prometheus
	"$GO" test -C internal/tools/interop -count 1 -parallel 8 -timeout 30m -v .
)
"$GO" test -C grpcresolver -count 1 -v ./...
