#!/bin/sh
# make test-newest: the clients' short tests on the newest Node.js and Python
# Prerequisites: build dist/newest
#
# It needs micromamba, which gets both from conda-forge.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

dist/newest/bin/node --version
dist/newest/bin/python --version

PATH=$PWD/dist/newest/bin:$PATH make -o build test-js-short test-python-short
