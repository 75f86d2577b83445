#!/bin/sh
# Starts the three nodes with a secret, and prints the line that lets the CLI
# in. The arguments are a compose command with compose.yaml and
# compose.secured.yaml. A secret that exists is kept.
set -eu

if [ $# -eq 0 ]; then
	echo "usage: $0 docker compose -f deploy/compose.yaml -f deploy/compose.secured.yaml" >&2
	exit 2
fi

# The image has no shell that could look for the file. If the file is there but
# damaged, `new` leaves it alone, and the second `show` says what is wrong.
if ! token=$("$@" run --rm -T secret show admin-token </dev/null 2>/dev/null); then
	"$@" run --rm -T secret new --out /data/cluster.secret </dev/null || true
	token=$("$@" run --rm -T secret show admin-token </dev/null)
fi

"$@" up -d n1 n2 n3
# shellcheck disable=SC2046 # one argument for each container
"$(dirname "$0")/wait-healthy.sh" $("$@" ps -q n1 n2 n3)
echo "export ROLLCALL_ADDR=https://127.0.0.1:7700,https://127.0.0.1:7710,https://127.0.0.1:7720 ROLLCALL_TOKEN=$token"
