#!/bin/sh
# make bench-breadth: each command and the main calls of each client, at two sizes
# Prerequisites: build clientsdk/js/node_modules
#
# It needs Linux, Python 3.10 and Node.js 20. Without variables it rewrites its tables in
# docs/internals/benchmarks.md.
#
# ROLLCALL  another program for the nodes and the commands; the clients are those of the checkout
# RUN       a regular expression that selects rows, such as '^alive|^Python'
# HOLD=1    keeps the large cluster until Ctrl-C, and prints its token and its addresses for pprof
# TINY=1    runs each row once on a tiny cluster, to see that it works
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

if [ -z "${ROLLCALL:-}${RUN:-}${HOLD:-}${TINY:-}" ]; then
	set -- -page docs/internals/benchmarks.md
fi

if [ -n "${TINY:-}" ]; then
	export TMPDIR="$SCRATCH"
fi

python3 -m compileall -q clientsdk/python/src # as pip does
"$GO" run ./internal/tools/breadth -rollcall "${ROLLCALL:-bin/rollcall}" -run "${RUN:-}" ${HOLD:+-hold} ${TINY:+-tiny} "$@"
