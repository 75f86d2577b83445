#!/usr/bin/env bash
# Lints the client, and tests its wheel with each PYTHON against the nodes of ROLLCALL_BIN (bin/rollcall).
# Each needs pytest, pip and flit-core; the first also ruff and mypy. Without arguments, micromamba
# installs the oldest supported Python into dist, and with FULL=1 also the newest.
#
# Usage: check.sh [PYTHON...]
set -euo pipefail
cd "$(dirname "$0")"

environment() {
	local prefix=$PWD/../../dist/python-$1
	[ -x "$prefix/bin/mypy" ] || micromamba create --quiet --yes --prefix "$prefix" \
		--override-channels --channel conda-forge "python=$1" pytest pip flit-core ruff=0.16.9 mypy=1.20.0
	pythons+=("$prefix/bin/python")
}

pythons=("$@")
if [ $# = 0 ]; then
	environment 3.10
	[ -z "${FULL:-}" ] || environment 3.14
fi

"${pythons[0]}" -m ruff check --quiet
"${pythons[0]}" -m ruff check --quiet --config pyproject.toml ../../tests
"${pythons[0]}" -m ruff format --quiet --diff
rm -rf dist
"${pythons[0]}" -m pip install --quiet --no-index --no-build-isolation --root-user-action ignore --target dist/site .

"${pythons[0]}" -m mypy &
running=($!)
for python in "${pythons[@]}"; do
	PYTHONPATH=$PWD/dist/site "$python" -m pytest --quiet &
	running+=($!)
done
status=0
for pid in "${running[@]}"; do
	wait "$pid" || status=1
done
exit $status
