#!/bin/sh
# make bench-peers: rollcall against etcd, Redis, NATS, Centrifugo and Consul
# Prerequisites: build
#
# It updates docs/internals/benchmarks.md. BASELINE is an older binary or commit of rollcall, and ROUNDS=0
# measures nothing. `bin/peers --help` explains the other variables below.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

. internal/tools/peers/servers.sh

peers=${PEERS:-etcd,redis,nats,centrifugo,consul}
works=${WORKS:-presence}

# has LIST WORD reports whether a list with commas has a word.
has() { echo "$1" | tr , '\n' | grep -qxF "$2"; }

if [ "${ROUNDS:-}" != 0 ]; then
	for peer in $(echo "$peers" | tr , ' '); do
		use_server "$peer"
	done

	# Only these workloads need npm packages.
	if has "$works" presence || has "$works" crowd; then
		make clientsdk/js/node_modules
		if has "$peers" centrifugo; then
			make internal/tools/peers/people/node_modules
		fi
	fi
fi

# A commit brings its own JavaScript client, and a binary does not.
baseline=
client=
if [ -e "${BASELINE:-}" ]; then
	baseline=$(realpath "$BASELINE")
elif [ -n "${BASELINE:-}" ]; then
	commit=$(git rev-parse --short "$BASELINE^{commit}")
	baseline=dist/baseline-$commit/rollcall
	client=$baseline.mjs

	mkdir -p "dist/baseline-$commit"
	[ -e "$baseline" ] || build_commit "$commit" "$baseline" ./cmd/rollcall
	git show "$commit:clientsdk/js/dist/rollcall.js" >"$client"
fi

"$GO" build -C internal/tools/peers -o ../../../bin/peers .
bin/peers --write docs/internals/benchmarks.md \
	${PEERS:+--peers "$PEERS"} \
	${WORKS:+--works "$WORKS"} \
	${ROUNDS:+--rounds "$ROUNDS"} \
	${DURATION:+--duration "$DURATION"} \
	${WINDOW:+--window "$WINDOW"} \
	${PORTS:+--ports "$PORTS"} \
	${baseline:+--baseline "$baseline"} \
	${client:+--baseline-client "$client"} \
	${PEOPLE:+--people "$PEOPLE"} \
	${SYNC_DELAY:+--sync-delay "$SYNC_DELAY"}
