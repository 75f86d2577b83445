#!/bin/sh
# make soak: an hour of mixed load; fails if a node grows
# Prerequisites: build
#
# Three nodes as processes on this machine under `rollcall bench soak`, for DURATION
# (1h). They keep little and take snapshots often, so that every limit is reached
# within the first third of a quarter of an hour. From there on goroutines, open files,
# heap and memory may grow by GROWTH (0.3), raft.db and state.db by FILES (0.3). It
# fails where one grew by more or a promise was not kept. Arguments go to the bench.
# PORTS (178) are the first three digits of all ports.
set -eu

ports=${PORTS:-178}
. "${0%/*}/nodes.sh"
cluster --snapshot-bytes 2097152 --event-max 2000 --certificate-max 1000 --tombstone-max 500
"$rollcall" bench soak --duration "${DURATION:-1h}" --growth "${GROWTH:-0.3}" --file-growth "${FILES:-0.3}" \
	--endpoints "$endpoints" "$@"
