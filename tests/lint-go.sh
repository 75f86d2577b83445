#!/bin/sh
# make lint-go: golangci-lint on all modules, and actionlint
#
# .ci/run sets RUN_GOLANGCI and RUN_ACTIONLINT to the programs of conda-forge, which saves their compilation.
set -eu
cd "$(dirname "$0")/.."
. tests/settings.sh

golangci=${RUN_GOLANGCI:-$GO run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$GOLANGCI}
actionlint=${RUN_ACTIONLINT:-$GO run github.com/rhysd/actionlint/cmd/actionlint@v$ACTIONLINT}

# Cached findings hold absolute paths, so checkouts cannot share a cache: the exclusions of
# .golangci.yml would look for their lines in another directory.
export GOLANGCI_LINT_CACHE="$PWD/dist/golangci-lint"

$golangci run --build-tags e2e,e2e_docker,clients,deploy

packages=$(list_tagged failpoint '*.go')
$golangci run --build-tags failpoint,e2e $packages

for module in grpcresolver docs/examples/traced internal/tools/interop internal/tools/peers; do
	(cd $module && $golangci run)
done

$actionlint .github/workflows/*.yml
