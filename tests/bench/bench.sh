#!/bin/sh
# make bench: heartbeats per second, on three local nodes
# Prerequisites: build
#
# Three nodes as processes on this machine, and the load driver beside them: the
# runs behind docs/internals/benchmarks.md. DURATION (30s) is that of each run, of which
# there are RUNS (1); the figures of several are their medians.
set -eu

duration=${DURATION:-30s}
runs=${RUNS:-1}
ports=179
. "${0%/*}/nodes.sh"
cluster

renew() { bench renew "$@" --duration "$duration" --runs "$runs"; }

renew --leases 10000 --workers 512
renew --leases 100000 --workers 16 --mode batch --batch 1000
renew --leases 100000 --workers 16 --mode batch --batch 1000 --codec cbor
renew --leases 100000 --workers 16 --mode batch --batch 1000 --codec binary
renew --leases 10000 --workers 64 --mode session
renew --leases 10000 --workers 64 --mode session --pipeline 100
renew --leases 10000 --workers 64 --mode session --pipeline 100 --codec cbor
renew --leases 10000 --workers 512 --rate 5000
bench grant --leases 50000 --workers 64 --runs "$runs"
bench grant --leases 50000 --workers 64 --runs "$runs" --mode session --pipeline 16
bench watch --watchers 500 --every 1s --duration "$duration"
bench mail --senders 64 --mailboxes 100 --messages 50000
bench mail --senders 64 --mailboxes 100 --messages 50000 --together
