name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
    inputs:
      stages:
        description: Stages of .ci/run, such as "lint e2e"; empty runs all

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
          fetch-depth: 0 # the upgrade tests build the last release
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
      - name: Run the stages of .ci/run as root
        env:
          STAGES: ${{ inputs.stages }}
        run: |
          read -ra stages <<<"$STAGES"
          sudo env "PATH=$RUNNER_TEMP/bin:$PATH" .ci/run "${stages[@]}"
      - name: Show the table of stages in the summary
        if: ${{ !cancelled() }}
        run: sed 's/^/    /' dist/ci/table.txt >>"$GITHUB_STEP_SUMMARY"
      - name: Keep the log of each stage
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: dist/ci
