#!/bin/sh
# make benchstat: compare two files of make benchmarks: OLD=, NEW=
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

if [ -z "${OLD:-}" ] || [ -z "${NEW:-}" ]; then
	echo 'make benchstat OLD=before.txt NEW=after.txt'
	exit 2
fi

"$GO" run "$BENCHSTAT" "$OLD" "$NEW"
