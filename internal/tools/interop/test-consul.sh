#!/bin/sh
# make test-consul: the Consul API with real clients, and agents under faults
# Prerequisites: build
#
# It runs consul/api's published tests, replays of Spring, Nomad, Ocelot and APISIX, and traffic through agents.
# It needs consul, traefik and haproxy.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

use_prometheus
TMPDIR=$SCRATCH "$GO" test -C internal/tools/interop -count 1 -parallel 8 -timeout 30m -skip '^TestClients' .
