#!/bin/sh
# make test-python: lint the Python client, and test its wheel
# Prerequisites: build
#
# It tests against real nodes on Python 3.10, and with FULL=1 on 3.14.
# It needs openssl, and micromamba unless PYTHONS names the interpreters.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

eval "set -- ${PYTHONS:-}"
TMPDIR=$SCRATCH clientsdk/python/check.sh "$@"
