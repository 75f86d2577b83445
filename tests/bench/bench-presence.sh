#!/bin/sh
# make bench-presence: 1,500 and 15,000 people who follow each other; six minutes
# Prerequisites: build
#
# `rollcall bench presence` against three nodes with default limits, as processes on this
# machine. Each number in PEOPLE (1500 15000) gets fresh nodes, so that their memory is
# its own, and arrivals and departures for DURATION (60s). The last number also gets the
# search for the highest rate. PORTS (176) are the first three digits of all ports.
set -eu

ports=${PORTS:-176}
# shellcheck disable=SC2086 # a list
set -- ${PEOPLE:-1500 15000}
while [ $# -gt 0 ]; do
	search=$(test $# = 1 && echo true || echo false)
	(
		. "${0%/*}/nodes.sh"
		cluster --insecure # the bench adds a ticket key
		bench presence --people "$1" --duration "${DURATION:-60s}" --search="$search"
	)
	shift
done
