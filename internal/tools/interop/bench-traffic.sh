#!/bin/sh
# make bench-traffic: requests that fail in deploys, restarts and faults
# Prerequisites: build
#
# It compares rollcall with Consul, needs consul, traefik, haproxy and iptables, and takes twelve minutes.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

"$GO" test -C internal/tools/interop -exec 'unshare --net --map-root-user' -timeout 1h -v \
	-run '^$' -bench '^BenchmarkTraffic$' -benchtime 1x .
