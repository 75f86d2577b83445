#!/bin/sh
# make test-metered: the bytes of an idle device with each client
# Prerequisites: build clientsdk/js/node_modules
#
# The device is also behind a NAT and the manual's proxies.
# It needs root, iptables, nginx, haproxy and caddy, and takes eight minutes.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

FULL=1 TMPDIR=$SCRATCH "$GO" test -tags deploy -count 1 -timeout 20m -v -run '^TestMeteredDevices$' ./tests/thinlink
