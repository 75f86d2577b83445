#!/bin/sh
# make bench-locks: handovers of a lock on rollcall and etcd
# Prerequisites: build
#
# It writes their table in results.md, and takes ROUNDS, DURATION and PORTS as bench-peers.sh does.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

PEERS=rollcall,etcd WORKS=locks internal/tools/peers/bench-peers.sh
