#!/bin/sh
# make lint: golangci-lint, actionlint, and shellcheck if installed
# Prerequisites: lint-go
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

if ! command -v shellcheck >/dev/null; then
	echo 'shellcheck is not installed: the shell scripts were not checked'
	test -z "${CI:-}"
	exit
fi

# The scripts in deploy/integrations are fragments for the manual.
scripts=$(find . \( -name node_modules -o -path ./dist -o -path ./deploy/integrations \) -prune -o -name '*.sh' -print)
shellcheck --severity warning --external-sources --source-path SCRIPTDIR .ci/* internal/tools/kubernetes/load-image $scripts
