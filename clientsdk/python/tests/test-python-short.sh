#!/bin/sh
# make test-python-short: a short form of the Python client's tests
# Prerequisites: build
#
# It uses the interpreter PYTHON (python3), and needs pytest and openssl. TESTFLAGS go to pytest.
set -eu
cd "$(dirname "$0")/../../.."
. tests/settings.sh

python=${PYTHON:-python3}
case $python in
[!/]*/*) python=$PWD/$python ;;
esac

cd clientsdk/python
export TMPDIR="$SCRATCH" PYTHONPATH="$PWD/src" PYTHONDONTWRITEBYTECODE=

# First what depends on the version of Python, and then one pass over each feature.
eval "set -- $TESTFLAGS"
"$python" -m pytest --quiet \
	tests/test_cleanup.py tests/test_pickling.py tests/test_exits.py tests/test_processes.py tests/test_reasons.py \
	tests/test_aio.py tests/test_security.py tests/test_parsers.py tests/test_hosts.py tests/test_views.py \
	tests/test_package.py::test_readme "$@"
