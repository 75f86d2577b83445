#!/bin/sh
# make wasm: compile the Go client for browsers
set -eu
cd "$(dirname "$0")/../.."
. tests/settings.sh

GOOS=js GOARCH=wasm "$GO" build ./clientsdk
