name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120 # twice what .ci/run takes with cold caches
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests build released commits
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: internal/tools/interop/go.mod # the module that needs the newest Go
          cache: false # the build runs as root, with root's caches
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2 # .ci/run installs goreleaser, Helm and others from conda-forge
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      - name: Install Debian's keys, which the test of the packages needs on Ubuntu
        run: sudo apt-get update -qq && sudo apt-get install -qq -y debian-archive-keyring
      # Root installs packages, and creates network namespaces, loop devices and control groups.
      - name: Run .ci/run as root
        run: sudo env "PATH=$RUNNER_TEMP/bin:$PATH" .ci/run
