#!/bin/sh
# make test-python-servers: the recipes of the Python client
# Prerequisites: build
#
# It needs Debian's celery, gunicorn, uwsgi-plugin-python3 and python3-{fastapi,pytest,uvicorn}. TESTFLAGS go to pytest.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

cd clientsdk/python
export TMPDIR="$SCRATCH" PYTHONPATH="$PWD/src"

eval "set -- $TESTFLAGS"
/usr/bin/python3 -m pytest --quiet tests/servers.py "$@"
