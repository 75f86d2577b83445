#!/bin/sh
# make test-packages: install, upgrade and remove the .deb and the .rpm
# Prerequisites: dist
#
# It does so in a clean Debian that runs systemd, and needs root.
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

"$GO" test -tags deploy -count 1 ./tests/packages
