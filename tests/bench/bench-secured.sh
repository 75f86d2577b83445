#!/bin/sh
# make bench-secured: heartbeats without and with TLS and tokens
# Prerequisites: build
#
# Heartbeats over kept connections to three nodes without a secret and to three with one, in
# turns, since the speed of a machine drifts. There are ROUNDS (3) of DURATION (5s) each.
set -eu

ports=179

# measure plain|secured starts a cluster, measures it and ends it.
measure() (
	. "${0%/*}/nodes.sh"
	if [ "$1" = secured ]; then
		"$rollcall" secret new >"$root/secret"
		ROLLCALL_TOKEN=$("$rollcall" secret show admin-token --secret-file "$root/secret")
		export ROLLCALL_TOKEN
		scheme=https
		endpoints=$(echo "$endpoints" | sed s/http:/https:/g)
		cluster --secret-file "$root/secret" --log-level error
		ROLLCALL_TOKEN=$("$rollcall" token create --addr "$endpoints" --role gateway --id 'bench*')
	else
		cluster --log-level error
	fi
	for load in "--workers 512" "--workers 64 --mode session --pipeline 100" "--workers 16 --mode batch --batch 500"; do
		printf '\n%s: rollcall bench renew %s\n' "$1" "$load"
		# shellcheck disable=SC2086 # several words
		"$rollcall" bench renew --leases 10000 $load --duration "${DURATION:-5s}" --endpoints "$endpoints"
	done
)

for _ in $(seq "${ROUNDS:-3}"); do
	measure plain
	measure secured
done
