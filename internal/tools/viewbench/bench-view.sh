#!/bin/sh
# make bench-view: CPU time of status and of a large idle leader; ten minutes
# Prerequisites: build
#
# Fills a node with each setup in SETUPS (usual large), and measures it. ROLLCALL (bin/rollcall) is the
# program, and NODES (1) the size of the cluster. If DATA names a directory, the filled data stays in it
# for the next run. BENCHFLAGS go to the tool: see `go run ./internal/tools/viewbench -h`.
set -eu
. tests/settings.sh

$GO build -o bin/viewbench ./internal/tools/viewbench
for setup in ${SETUPS:-usual large}; do
	# shellcheck disable=SC2086 # a list
	bin/viewbench -rollcall "${ROLLCALL:-bin/rollcall}" -setup "$setup" -nodes "${NODES:-1}" \
		-data "${DATA:+$DATA/$setup}" ${BENCHFLAGS:-}
done
