#!/bin/sh
# make bench-python: memory, CPU time and burst rates of the Python client
# Prerequisites: build
#
# The process holds 100 leases. It needs Linux, and takes three minutes.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

python3 clientsdk/python/tests/bench.py
python3 clientsdk/python/tests/bench.py bursts
